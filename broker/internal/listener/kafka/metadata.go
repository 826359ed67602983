package kafka

import (
	"encoding/base64"
	"errors"
	"math"
	"net"
	"slices"
	"strconv"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/kafkaconfig"
	"github.com/teralog/teralog/wire"
)

// noOperations says that a response does not list authorized operations.
const noOperations = math.MinInt32

func (c *conn) clusterID() string { return base64.RawURLEncoding.EncodeToString(c.Cluster[:]) }

// endpoint returns the Kafka listener of a broker, if it is live and has one.
func endpoint(b *coord.Broker) (protocol.Broker, bool) {
	e, ok := address(b)
	return e, ok && !b.Fenced
}

// address is endpoint for a broker that need not be live.
func address(b *coord.Broker) (protocol.Broker, bool) {
	if b == nil {
		return protocol.Broker{}, false
	}
	host, port, _ := net.SplitHostPort(b.Addr(coord.ListenerKafka))
	n, err := strconv.ParseUint(port, 10, 16)
	return protocol.Broker{Node: int32(b.Node), Host: host, Port: int32(n), Rack: b.Rack}, err == nil
}

// brokers lists the live brokers other than except. Any of them takes admin requests,
// so the first is named as the controller.
func brokers(image *coord.Image, except wire.NodeID) (all []protocol.Broker, controller int32) {
	for _, b := range image.Brokers() {
		if e, ok := endpoint(b); ok && b.Node != except && image.Listed(b) {
			all = append(all, e)
		}
	}
	if len(all) == 0 {
		return nil, -1
	}
	return all, all[0].Node
}

func nodeSet(all []protocol.Broker) map[wire.NodeID]bool {
	set := map[wire.NodeID]bool{}
	for _, b := range all {
		set[wire.NodeID(b.Node)] = true
	}
	return set
}

// hidden returns this broker if a client of the topics should leave it, else NoNode.
// Kafka's metadata cannot be marked as stale, and clients keep asking a broker that
// responds for as long as it lists itself.
func (c *conn) hidden(topics []*coord.Topic) wire.NodeID {
	if !c.Replicas.Isolated() {
		return wire.NoNode
	}
	if others, _ := brokers(c.Image(), c.Node); len(others) == 0 {
		return wire.NoNode
	}
	hidden := c.Node
	for _, t := range topics {
		for n, p := range t.States {
			if c.Replicas.Suspended(wire.PartitionID{Topic: t.ID, Partition: int32(n)}) {
				return c.Node
			} else if p.Leader == c.Node {
				hidden = wire.NoNode // no other broker can serve it
			}
		}
	}
	return hidden
}

func (c *conn) describeCluster(req *protocol.DescribeClusterRequest) *protocol.DescribeClusterResponse {
	const ofBrokers, ofControllers = 1, 2
	resp := &protocol.DescribeClusterResponse{EndpointType: ofBrokers, ClusterID: c.clusterID(), Operations: clusterOperations(c, req.Operations)}
	if req.EndpointType != ofBrokers {
		if resp.Code = protocol.UnsupportedEndpointType; req.EndpointType == ofControllers {
			resp.Code = protocol.MismatchedEndpointType
		}
		resp.Controller, resp.Message = -1, message(notServed(c, resp.Code, "controller endpoints; use --bootstrap-server"))
		return resp
	}
	add := func(b protocol.Broker, fenced bool) {
		resp.Brokers = append(resp.Brokers, protocol.ClusterBroker{Node: b.Node, Host: b.Host, Port: b.Port, Rack: b.Rack, Fenced: fenced})
	}
	image := c.Image()
	live, controller := brokers(image, c.hidden(nil))
	for _, b := range live {
		add(b, false)
	}
	for _, b := range image.Brokers() {
		if e, ok := address(b); ok && req.Fenced && !slices.Contains(live, e) {
			add(e, true)
		}
	}
	resp.Controller = controller
	return resp
}

// clusterOperations returns the caller's operations on the cluster, if it asked and may know.
func clusterOperations(c *conn, asked bool) int32 {
	if asked && !c.caller.May(wire.OpDescribe, onCluster, "") {
		return 0
	}
	return authorizedOperations(c, asked, onCluster, "")
}

func (c *conn) metadata(req *protocol.MetadataRequest) *protocol.MetadataResponse {
	resp := &protocol.MetadataResponse{ClusterID: c.clusterID(), Operations: clusterOperations(c, req.ClusterOperations)}
	var topics []*coord.Topic
	if req.Topics == nil || len(req.Topics) == 0 && c.header.Version == 0 {
		topics = slices.DeleteFunc(slices.Clone(c.Image().Topics()), func(t *coord.Topic) bool { return !c.visible(onTopic, t.Name) })
	}
	seen := map[wire.TopicID]bool{} // repeats must not multiply the response
	for _, q := range req.Topics {
		if t, err := c.findOrCreate(q, c.AutoCreate && req.AutoCreate != 0); err != nil {
			resp.Topics = append(resp.Topics, protocol.TopicMetadata{Code: metadataErrors.code(err), Name: q.Name, ID: q.ID, Operations: noOperations})
		} else if !seen[t.ID] {
			topics, seen[t.ID] = append(topics, t), true
		}
	}
	resp.Brokers, resp.Controller = brokers(c.Image(), c.hidden(topics))
	live := nodeSet(resp.Brokers)
	for _, t := range topics {
		m := c.topicMetadata(t, live)
		m.Operations = authorizedOperations(c, req.TopicOperations, onTopic, t.Name)
		resp.Topics = append(resp.Topics, m)
	}
	return resp
}

func (c *conn) findOrCreate(q protocol.MetadataQuery, create bool) (*coord.Topic, error) {
	name, err := c.topicName(q.Name, q.ID)
	if err != nil {
		return nil, err
	}
	if !wire.ValidName(name) {
		return nil, wire.CodeInvalidName
	}
	t, err := c.topic(name)
	if !create || kafkaconfig.IsInternalTopic(name) || !errors.Is(err, wire.CodeUnknownTopic) {
		return t, err
	}
	if _, err := c.createTopic(&protocol.NewTopic{Name: name, Partitions: -1, Replicas: -1}, false); err != nil && !errors.Is(err, wire.CodeTopicExists) {
		return nil, err
	}
	return c.topic(name)
}

func (c *conn) topicMetadata(t *coord.Topic, live map[wire.NodeID]bool) protocol.TopicMetadata {
	partitions := make([]protocol.PartitionMetadata, len(t.States))
	for n, p := range t.States {
		m := &partitions[n]
		m.Partition, m.Leader, m.LeaderEpoch = int32(n), int32(p.Leader), int32(p.LeaderEpoch)
		if !live[p.Leader] || c.Replicas.Suspended(wire.PartitionID{Topic: t.ID, Partition: int32(n)}) {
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

func (c *conn) findCoordinator(req *protocol.FindCoordinatorRequest) *protocol.FindCoordinatorResponse {
	e, err := c.coordinator(req)
	if err != nil {
		return &protocol.FindCoordinatorResponse{Code: findErrors.code(err), Message: message(err), Node: -1, Port: -1}
	}
	return &protocol.FindCoordinatorResponse{Node: e.Node, Host: e.Host, Port: e.Port}
}

func (c *conn) coordinator(req *protocol.FindCoordinatorRequest) (protocol.Broker, error) {
	kind, resource := wire.GroupCoordinator, onGroup
	if req.Type == 1 {
		kind, resource = wire.TxnCoordinator, onTxnID
	} else if req.Type != 0 {
		return protocol.Broker{}, notServed(c, protocol.InvalidRequest, "coordinator type %d", req.Type)
	}
	node, err := awaitOn(c, resource, req.Key, func(done func(wire.NodeID, error)) {
		c.Locator.Find(kind, req.Key, func(node wire.NodeID, _ int32, err error) { done(node, err) })
	})
	e, ok := endpoint(c.Image().Broker(node))
	if err == nil && !ok {
		err = errorf(protocol.CoordinatorNotAvailable, "node %d is down or runs without --kafka-listen", node)
	}
	return e, err
}
