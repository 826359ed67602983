package kafka

import (
	"errors"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// A topicHandler creates, grows and deletes topics.
type topicHandler struct {
	*request
	defaultPartitions int32
	hasStore          bool
}

// addPartitions is change for a request that creates partitions. It waits while they exceed the broker's rate.
func (h *topicHandler) addPartitions(req wire.Message) error {
	for {
		created, err := ask[*wire.CreateTopicResponse](h.request, req)
		if created != nil && created.ID != 0 { // even if one of its replicas is offline
			return nil
		}
		if !errors.Is(err, wire.CodeQuota) || !h.pauseWhileConnected(admission.RetryAfter(err)) {
			return controllerError(err)
		}
	}
}

func (h *topicHandler) createTopics(req *protocol.CreateTopicsRequest) *protocol.CreateTopicsResponse {
	resp := new(protocol.CreateTopicsResponse)
	for _, q := range req.Topics {
		t, err := h.createTopic(&q, req.ValidateOnly)
		r := protocol.CreatedTopic{Name: q.Name, Code: adminErrors.code(err), Message: message(err), Partitions: q.Partitions, Replicas: q.Replicas}
		if t != nil {
			if !req.ValidateOnly {
				r.ID = topicUUID(t.ID)
			}
			h.describeCreated(&r, t)
		}
		resp.Topics = append(resp.Topics, r)
	}
	return resp
}

func (h *topicHandler) describeCreated(r *protocol.CreatedTopic, t *coord.Topic) {
	if !h.caller.May(wire.OpDescribeConfigs, onTopic, t.Name) {
		r.Partitions, r.Replicas, r.ConfigCode = -1, -1, protocol.TopicAuthorizationFailed
		return
	}
	r.Partitions, r.Replicas = int32(len(t.States)), int16(len(t.States[0].Replicas))
	for _, e := range topicConfigs(t, nil) {
		r.Configs = append(r.Configs, protocol.CreatedConfig{Name: e.Name, Value: e.Value, Source: e.Source})
	}
}

// createTopic returns the topic as it is or would be, or nil if this broker cannot tell.
func (h *topicHandler) createTopic(q *protocol.NewTopic, validateOnly bool) (*coord.Topic, error) {
	if err := ops.Named("topic.create").Needs.Authorize(h.caller, onTopic, q.Name); err != nil { // also for Metadata
		return nil, err
	}
	if err := h.confirm(); err != nil {
		return nil, err
	}
	if h.image().Topic(q.Name) != nil { // before any other refusal, since programs create a topic unless it exists
		return nil, wire.Errorf(wire.CodeTopicExists, "topic %q already exists", q.Name)
	}
	placement, err := h.initialPlacement(q)
	if err != nil {
		return nil, err
	}
	if q.Partitions == -1 {
		q.Partitions = h.defaultPartitions
	}
	settings, err := h.topicSettings(q.Configs)
	switch brokers := len(h.image().Brokers()); {
	case err != nil:
		return nil, err
	case q.Partitions < 1 || q.Partitions > coord.MaxTopicPartitions:
		return nil, errorf(protocol.InvalidPartitions, "a topic has 1 to %d partitions, not %d", coord.MaxTopicPartitions, q.Partitions)
	case q.Replicas == 0 || q.Replicas < -1 || int(q.Replicas) > brokers:
		return nil, errorf(protocol.InvalidReplicationFactor, "replication factor %d is not between 1 and the number of brokers, %d", q.Replicas, brokers)
	}
	req := &wire.CreateTopicRequest{
		Request: h.newID(), Name: q.Name, Partitions: q.Partitions, Replication: max(q.Replicas, 0), Settings: settings,
		ValidateOnly: validateOnly, Placement: placement,
	}
	if err := h.addPartitions(req); err != nil {
		return nil, err
	}
	if !validateOnly {
		return h.image().Topic(q.Name), nil
	}
	req.ValidateOnly = false
	preview, err := h.image().Preview(admin.Creation(req), h.now())
	if err != nil {
		return nil, nil // the controller's verdict counts
	}
	return preview.Topic(q.Name), nil
}

// initialPlacement returns the assignments of q, if it has any, and then fills in its counts.
func (h *topicHandler) initialPlacement(q *protocol.NewTopic) ([][]wire.NodeID, error) {
	if len(q.Assignments) == 0 {
		return nil, nil
	}
	if q.Partitions != -1 || q.Replicas != -1 {
		return nil, errorf(protocol.InvalidRequest, "with a replica assignment, the partition count and the replication factor must be -1")
	}
	lists := make([]protocol.BrokerList, len(q.Assignments))
	for _, a := range q.Assignments {
		if a.Partition < 0 || int(a.Partition) >= len(lists) || lists[a.Partition].Brokers != nil {
			return nil, errorf(protocol.InvalidReplicaAssignment, "the assignment must name each of the partitions 0 to %d once", len(lists)-1)
		}
		lists[a.Partition].Brokers = a.Brokers
	}
	q.Partitions, q.Replicas = int32(len(lists)), int16(len(lists[0].Brokers))
	return h.placementOf(lists, len(lists), int(q.Replicas))
}

// placementOf returns nil if there are no lists. The metadata must be up to date.
func (h *topicHandler) placementOf(lists []protocol.BrokerList, partitions, replication int) ([][]wire.NodeID, error) {
	if len(lists) == 0 {
		return nil, nil
	}
	p := new(coord.Placement)
	for _, list := range lists {
		p.Replicas = append(p.Replicas, convertIDs[wire.NodeID](list.Brokers))
	}
	if err := p.Check(h.image(), partitions, replication); err != nil {
		return nil, errorf(protocol.InvalidReplicaAssignment, "%s", message(err))
	}
	return p.Replicas, nil
}

// convertIDs converts between Kafka's broker ids and node ids.
func convertIDs[To, From ~int32](ids []From) (converted []To) {
	for _, id := range ids {
		converted = append(converted, To(id))
	}
	return converted
}

func (h *topicHandler) deleteTopics(req *protocol.DeleteTopicsRequest) *protocol.DeleteTopicsResponse {
	for _, name := range req.Names {
		req.Topics = append(req.Topics, protocol.TopicRef{Name: name})
	}
	resp := new(protocol.DeleteTopicsResponse)
	for _, q := range req.Topics {
		err := h.deleteTopic(&q)
		resp.Topics = append(resp.Topics, protocol.DeletedTopic{Name: q.Name, ID: q.ID, Code: adminErrors.code(err), Message: message(err)})
	}
	return resp
}

// deleteTopic completes q with the name or id that it lacks.
func (h *topicHandler) deleteTopic(q *protocol.TopicRef) error {
	if q.Name != "" && q.ID != [16]byte{} {
		return errorf(protocol.InvalidRequest, "give the topic's name or its id, not both")
	}
	if err := h.confirm(); err != nil { // first, so that the newest ACLs apply
		return err
	}
	name, err := h.topicName(q.Name, q.ID, h.ops.AuthorizeDeletionLookup)
	if err != nil {
		return err
	}
	t, err := h.topicIn(h.image(), name)
	if err != nil {
		return err
	}
	if q.Name == "" && topicUUID(t.ID) != q.ID { // recreated just now
		return errUnknownID
	}
	q.Name, q.ID = t.Name, topicUUID(t.ID)
	return h.change(&wire.DeleteTopicRequest{Request: h.newID(), ID: t.ID})
}

func (h *topicHandler) createPartitions(req *protocol.CreatePartitionsRequest) *protocol.CreatePartitionsResponse {
	resp := new(protocol.CreatePartitionsResponse)
	for _, q := range req.Topics {
		err := h.growTopic(q, req.ValidateOnly)
		resp.Topics = append(resp.Topics, protocol.NamedResult{Name: q.Name, Code: adminErrors.code(err), Message: message(err)})
	}
	return resp
}

func (h *topicHandler) growTopic(q protocol.TopicGrowth, validateOnly bool) error {
	t, err := h.currentTopic(q.Name)
	if err != nil {
		return err
	}
	have := int32(len(t.Partitions))
	if q.Total <= have || q.Total > coord.MaxTopicPartitions {
		return errorf(protocol.InvalidPartitions, "the topic has %d partitions; the new total must be higher, and at most %d", have, coord.MaxTopicPartitions)
	}
	placement, err := h.placementOf(q.Assignments, int(q.Total-have), len(t.States[0].Assigned()))
	if err != nil {
		return err
	}
	return h.addPartitions(&wire.AlterTopicRequest{
		Request: h.newID(), Action: wire.TopicAddPartitions, ValidateOnly: validateOnly,
		Name: t.Name, Partitions: q.Total, Placement: placement,
	})
}

// topicSettings returns configs as the controller takes them. It refuses unknown names.
func (h *topicHandler) topicSettings(configs []protocol.Config) (settings []wire.Setting, err error) {
	for _, config := range configs {
		if config.Value == nil {
			return nil, errorf(protocol.InvalidConfig, "%.60q has no value", config.Name)
		}
		kv := wire.Setting{Key: config.Name, Value: strings.TrimSpace(*config.Value)}
		switch s := kafkaconfig.Named(kv.Key); {
		case s == nil:
		case s.Name == s.Native && s.Check(kv.Value) != nil: // it may be in native form, such as 1GiB
		case s.Name == kafkaconfig.RemoteStorage && h.hasStore:
		default:
			kv.Key = s.Key()
		}
		settings = append(settings, kv)
	}
	return settings, nil
}
