package kafka

import (
	"errors"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/kafkaconfig"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// noOperations says that a response does not list authorized operations.
const noOperations = math.MinInt32

func nodeSet(all []protocol.Broker) map[wire.NodeID]bool {
	set := map[wire.NodeID]bool{}
	for _, b := range all {
		set[wire.NodeID(b.Node)] = true
	}
	return set
}

// A metadataHandler tells clients where partitions and coordinators are.
type metadataHandler struct {
	*request
	topics     *topicHandler
	replicas   *repl.Set
	clusterID  string
	autoCreate bool
}

// hidden returns this broker if a client of the topics should leave it, else NoNode.
// Kafka's metadata cannot be marked as stale, and clients keep asking a broker that
// responds for as long as it lists itself.
func (h *metadataHandler) hidden(topics []*coord.Topic) wire.NodeID {
	if !h.replicas.Isolated() {
		return wire.NoNode
	}
	if others, _ := h.listener.brokers(h.image(), h.node); len(others) == 0 {
		return wire.NoNode
	}
	hidden := h.node
	for _, t := range topics {
		for n, p := range t.States {
			if h.replicas.Suspended(wire.PartitionID{Topic: t.ID, Partition: int32(n)}) {
				return h.node
			} else if p.Leader == h.node {
				hidden = wire.NoNode // no other broker can serve it
			}
		}
	}
	return hidden
}

// hiddenSite is hidden for a rack that is cut off as a whole. Its brokers would otherwise
// refer a client to each other.
func (h *metadataHandler) hiddenSite(topics []*coord.Topic) (site []wire.NodeID) {
	image := h.image()
	rack := image.Rack(h.node)
	stretched := func(t *coord.Topic) bool { return len(image.RemoteReplicas(t, t.States[0], rack)) > 0 }
	if !h.replicas.IsolatedWith(func(n wire.NodeID) bool { return image.Rack(n) == rack }) || !slices.ContainsFunc(topics, stretched) {
		return nil
	}
	for _, b := range image.Brokers() {
		if b.Rack == rack {
			site = append(site, b.Node)
		}
	}
	if others, _ := h.listener.brokers(image, site...); len(others) == 0 {
		return nil
	}
	return site
}

func (h *metadataHandler) describeCluster(req *protocol.DescribeClusterRequest) *protocol.DescribeClusterResponse {
	const ofBrokers, ofControllers = 1, 2
	resp := &protocol.DescribeClusterResponse{EndpointType: ofBrokers, ClusterID: h.clusterID, Operations: h.clusterOperations(req.Operations)}
	if req.EndpointType != ofBrokers {
		if resp.Code = protocol.UnsupportedEndpointType; req.EndpointType == ofControllers {
			resp.Code = protocol.MismatchedEndpointType
		}
		resp.Controller, resp.Message = -1, message(h.notServed(resp.Code, "controller endpoints; use --bootstrap-server"))
		return resp
	}
	add := func(b protocol.Broker, fenced bool) {
		resp.Brokers = append(resp.Brokers, protocol.ClusterBroker{Node: b.Node, Host: b.Host, Port: b.Port, Rack: b.Rack, Fenced: fenced})
	}
	image := h.image()
	live, controller := h.listener.brokers(image, h.hidden(nil))
	for _, b := range live {
		add(b, false)
	}
	for _, b := range image.Brokers() {
		if e, ok := h.listener.address(b); ok && req.Fenced && !slices.Contains(live, e) {
			add(e, true)
		}
	}
	resp.Controller = controller
	return resp
}

// clusterOperations returns the caller's operations on the cluster, if it asked and may know.
func (h *metadataHandler) clusterOperations(asked bool) int32 {
	if asked && !h.caller.May(wire.OpDescribe, onCluster, "") {
		return 0
	}
	return h.authorizedOperations(asked, onCluster, "")
}

func (h *metadataHandler) metadata(req *protocol.MetadataRequest) *protocol.MetadataResponse {
	resp := &protocol.MetadataResponse{ClusterID: h.clusterID, Operations: h.clusterOperations(req.ClusterOperations)}
	var topics []*coord.Topic
	if req.Topics == nil || len(req.Topics) == 0 && h.header.Version == 0 {
		topics = h.ops.Topics(nil)
	}
	seen := map[wire.TopicID]bool{} // repeats must not multiply the response
	asked := map[protocol.MetadataQuery]bool{}
	for _, q := range req.Topics {
		if asked[q] {
			continue
		}
		asked[q] = true
		if t, err := h.findOrCreate(q, req.AutoCreate != 0); err != nil {
			resp.Topics = append(resp.Topics, protocol.TopicMetadata{Code: metadataErrors.code(err), Name: q.Name, ID: q.ID, Operations: noOperations})
		} else if !seen[t.ID] {
			topics, seen[t.ID] = append(topics, t), true
		}
	}
	resp.Brokers, resp.Controller = h.listener.brokers(h.image(), append(h.hiddenSite(topics), h.hidden(topics))...)
	live := nodeSet(resp.Brokers)
	for _, t := range topics {
		m := h.topicMetadata(t, live)
		m.Operations = h.authorizedOperations(req.TopicOperations, onTopic, t.Name)
		resp.Topics = append(resp.Topics, m)
	}
	return resp
}

func (h *metadataHandler) findOrCreate(q protocol.MetadataQuery, create bool) (*coord.Topic, error) {
	name, err := h.topicName(q.Name, q.ID, func(name string) error { return h.authorize(onTopic, name) })
	if err != nil {
		return nil, err
	}
	t, err := h.topic(name)
	switch {
	case !errors.Is(err, wire.CodeUnknownTopic):
		return t, err
	case !wire.ValidName(name):
		return nil, wire.CodeInvalidName
	case !create || kafkaconfig.IsInternalTopic(name):
		return nil, err
	case !h.autoCreate:
		h.logOnce("auto-create", "the creation of topic "+name+" at its first use; create it, or set kafka-auto-create")
		return nil, err
	}
	if _, err := h.topics.createTopic(&protocol.NewTopic{Name: name, Partitions: -1, Replicas: -1}, false); err != nil && !errors.Is(err, wire.CodeTopicExists) {
		return nil, err
	}
	return h.topic(name)
}

func (h *metadataHandler) topicMetadata(t *coord.Topic, live map[wire.NodeID]bool) protocol.TopicMetadata {
	partitions := make([]protocol.PartitionMetadata, len(t.States))
	for n, p := range t.States {
		m := &partitions[n]
		m.Partition, m.Leader, m.LeaderEpoch = int32(n), int32(p.Leader), int32(p.LeaderEpoch)
		if !live[p.Leader] || h.replicas.Suspended(wire.PartitionID{Topic: t.ID, Partition: int32(n)}) {
			m.Code, m.Leader = protocol.LeaderNotAvailable, -1
		}
		for _, node := range p.Replicas {
			m.Replicas = append(m.Replicas, int32(node))
			if p.InSync(node) {
				m.ISR = append(m.ISR, int32(node))
			}
			if !live[node] {
				m.Offline = append(m.Offline, int32(node))
			}
		}
	}
	return protocol.TopicMetadata{Name: t.Name, ID: topicUUID(t.ID), Partitions: partitions}
}

func (h *metadataHandler) findCoordinator(req *protocol.FindCoordinatorRequest) *protocol.FindCoordinatorResponse {
	e, err := h.coordinator(req)
	if err != nil {
		return &protocol.FindCoordinatorResponse{Code: findErrors.code(err), Message: message(err), Node: -1, Port: -1}
	}
	return &protocol.FindCoordinatorResponse{Node: e.Node, Host: e.Host, Port: e.Port}
}

func (h *metadataHandler) coordinator(req *protocol.FindCoordinatorRequest) (protocol.Broker, error) {
	kind := wire.GroupCoordinator
	if req.Type == 1 {
		kind = wire.TxnCoordinator
	} else if req.Type != 0 {
		return protocol.Broker{}, h.notServed(protocol.InvalidRequest, "coordinator type %d", req.Type)
	}
	node, err := h.ops.FindCoordinator(kind, req.Key)
	e, ok := h.listener.endpoint(h.image().Broker(node))
	if err == nil && !ok {
		err = errorf(protocol.CoordinatorNotAvailable, "node %d is down or lacks the Kafka listener %s", node, h.listener.name)
	}
	return e, err
}
