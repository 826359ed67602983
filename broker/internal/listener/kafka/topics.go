package kafka

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func (c *conn) submit(cmd coord.Command) error {
	_, err := await(c, func(done func(coord.Result, error)) { c.Admin.Submit(c.caller, cmd, done) })
	if errors.Is(err, wire.CodeNotLeader) { // an election; nothing was changed
		return errorf(protocol.NotController, "%s", message(err))
	}
	return err
}

// admitPartitions waits until n more partitions may be created.
func (c *conn) admitPartitions(n int32, validateOnly bool) error {
	for {
		if err := c.Admin.AdmitPartitions(n, validateOnly); !errors.Is(err, wire.CodeQuota) || !c.pauseWhileConnected(admission.RetryAfter(err)) {
			return err
		}
	}
}

func (c *conn) createTopics(req *protocol.CreateTopicsRequest) *protocol.CreateTopicsResponse {
	resp := new(protocol.CreateTopicsResponse)
	for _, q := range req.Topics {
		t, err := c.createTopic(&q, req.ValidateOnly)
		r := protocol.CreatedTopic{Name: q.Name, Code: adminErrors.code(err), Message: message(err), Partitions: q.Partitions, Replicas: q.Replicas}
		if t != nil {
			if !req.ValidateOnly {
				r.ID = topicUUID(t.ID)
			}
			r.Partitions, r.Replicas = int32(len(t.States)), int16(len(t.States[0].Replicas))
			for _, e := range topicConfigs(t, nil) {
				r.Configs = append(r.Configs, protocol.CreatedConfig{Name: e.Name, Value: e.Value, Source: e.Source})
			}
		}
		resp.Topics = append(resp.Topics, r)
	}
	return resp
}

// createTopic returns the topic as it is or would be, or nil if this broker cannot tell.
func (c *conn) createTopic(q *protocol.NewTopic, validateOnly bool) (*coord.Topic, error) {
	if err := ops.Named("topic.create").Needs.Authorize(c.caller, onTopic, q.Name); err != nil { // also for Metadata
		return nil, err
	}
	placement, err := initialPlacement(c, q)
	if err != nil {
		return nil, err
	}
	if q.Partitions == -1 {
		q.Partitions = c.DefaultPartitions
	}
	settings, err := topicSettings(c, q.Configs)
	switch brokers := len(c.Image().Brokers()); {
	case err != nil:
		return nil, err
	case q.Partitions < 1 || q.Partitions > coord.MaxTopicPartitions:
		return nil, errorf(protocol.InvalidPartitions, "a topic has 1 to %d partitions, not %d", coord.MaxTopicPartitions, q.Partitions)
	case q.Replicas == 0 || q.Replicas < -1 || int(q.Replicas) > brokers:
		return nil, errorf(protocol.InvalidReplicationFactor, "replication factor %d is not between 1 and the number of brokers, %d", q.Replicas, brokers)
	}
	if err := c.admitPartitions(q.Partitions, validateOnly); err != nil {
		return nil, err
	}
	cmd := coord.CreateTopic{
		Request: c.NewID(), Name: q.Name, Partitions: q.Partitions, Replication: max(q.Replicas, 0), Settings: settings, ValidateOnly: validateOnly,
		Placement: placement,
	}
	if err := c.submit(cmd); err != nil {
		return nil, err
	}
	if !validateOnly {
		return c.Image().Topic(q.Name), nil
	}
	cmd.ValidateOnly = false
	preview, err := c.Image().Preview(cmd, c.Data.Now())
	if err != nil {
		return nil, nil // the controller's verdict counts
	}
	return preview.Topic(q.Name), nil
}

// initialPlacement returns the assignments of q, if it has any, and then fills in its counts.
func initialPlacement(c *conn, q *protocol.NewTopic) (*coord.Placement, error) {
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
	return placementOf(c, lists, len(lists), int(q.Replicas))
}

// placementOf returns nil if there are no lists.
func placementOf(c *conn, lists []protocol.BrokerList, partitions, replication int) (*coord.Placement, error) {
	if err := c.confirm(); err != nil || len(lists) == 0 {
		return nil, err
	}
	p := new(coord.Placement)
	for _, list := range lists {
		p.Replicas = append(p.Replicas, convertIDs[wire.NodeID](list.Brokers))
	}
	if err := p.Check(c.Image(), partitions, replication); err != nil {
		return nil, errorf(protocol.InvalidReplicaAssignment, "%s", message(err))
	}
	return p, nil
}

// convertIDs converts between Kafka's broker ids and node ids.
func convertIDs[To, From ~int32](ids []From) (converted []To) {
	for _, id := range ids {
		converted = append(converted, To(id))
	}
	return converted
}

// currentTopic is topic for a request that acts on the newest state.
func (c *conn) currentTopic(name string) (*coord.Topic, error) {
	if err := c.confirm(); err != nil {
		return nil, err
	}
	return c.topic(name)
}

func (c *conn) deleteTopics(req *protocol.DeleteTopicsRequest) *protocol.DeleteTopicsResponse {
	for _, name := range req.Names {
		req.Topics = append(req.Topics, protocol.TopicRef{Name: name})
	}
	resp := new(protocol.DeleteTopicsResponse)
	for _, q := range req.Topics {
		err := c.deleteTopic(q)
		resp.Topics = append(resp.Topics, protocol.DeletedTopic{Name: q.Name, ID: q.ID, Code: adminErrors.code(err), Message: message(err)})
	}
	return resp
}

func (c *conn) deleteTopic(q protocol.TopicRef) error {
	name, err := c.topicName(q.Name, q.ID)
	if err != nil {
		return err
	}
	t, err := c.currentTopic(name)
	if err != nil {
		return err
	}
	if q.Name == "" && topicUUID(t.ID) != q.ID { // recreated just now
		return errUnknownID
	}
	return c.submit(coord.DeleteTopic{Request: c.NewID(), ID: t.ID})
}

func (c *conn) createPartitions(req *protocol.CreatePartitionsRequest) *protocol.CreatePartitionsResponse {
	resp := new(protocol.CreatePartitionsResponse)
	for _, q := range req.Topics {
		err := c.growTopic(q, req.ValidateOnly)
		resp.Topics = append(resp.Topics, protocol.NamedResult{Name: q.Name, Code: adminErrors.code(err), Message: message(err)})
	}
	return resp
}

func (c *conn) growTopic(q protocol.TopicGrowth, validateOnly bool) error {
	t, err := c.currentTopic(q.Name)
	if err != nil {
		return err
	}
	have := int32(len(t.Partitions))
	if q.Total <= have || q.Total > coord.MaxTopicPartitions {
		return errorf(protocol.InvalidPartitions, "the topic has %d partitions; the new total must be higher, and at most %d", have, coord.MaxTopicPartitions)
	}
	placement, err := placementOf(c, q.Assignments, int(q.Total-have), len(t.States[0].Assigned()))
	if err != nil {
		return err
	}
	if err := c.admitPartitions(q.Total-have, validateOnly); err != nil {
		return err
	}
	return c.submit(coord.AddPartitions{Request: c.NewID(), ID: t.ID, Total: q.Total, ValidateOnly: validateOnly, Placement: placement})
}
