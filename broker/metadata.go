package broker

import (
	"iter"
	"slices"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// metadata tells a client where partitions are. Clients take a missing topic as
// final, so its absence is confirmed with the controller first.
func (b *Broker) metadata(c *wire.Call) {
	var req wire.MetadataRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	// Version 0 has no index by which a client could ignore a stale response, and
	// it takes one with too few partitions for a recreated topic.
	mayBeStale := c.Version == 0 && len(req.Topics) > 0 && b.Image().Level() > coord.Level1
	if req.All || !mayBeStale && !lacksTopic(b.Image(), req.Topics) {
		c.Reply(b.metadataFor(c, &req))
		return
	}
	b.barrier(func(err error) { replyData(c, b.metadataFor(c, &req), err) })
}

func lacksTopic(image *coord.Image, names []string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return image.Topic(name) == nil })
}

func (b *Broker) metadataFor(c *wire.Call, req *wire.MetadataRequest) *wire.MetadataResponse {
	image := b.Image()
	resp := &wire.MetadataResponse{Controller: b.coord.Controller(), Index: image.Version()}
	if b.detector.Stale() {
		resp.Controller = wire.NoNode // so that clients prefer another broker's response
	}
	for _, node := range b.liveNodes(image) {
		if addr := b.nodeAddr(c, node); addr != "" && (node == b.config.Node || image.Listed(image.Broker(node))) {
			resp.Nodes = append(resp.Nodes, wire.NodeAddr{ID: node, Addr: addr})
		}
	}
	for name, t := range selectTopics(image, req.Topics, req.All) {
		m := wire.TopicMeta{Name: name, Code: wire.CodeUnknownTopic}
		if t != nil {
			m.Code, m.ID, m.Replicas, m.Growths = wire.CodeOK, t.ID, replicaSets(t), t.Growths
			for n, p := range t.States {
				id := wire.PartitionID{Topic: t.ID, Partition: int32(n)}
				m.Partitions = append(m.Partitions, wire.PartitionMeta{Partition: id.Partition, Code: b.reachable(id, p.Leader, resp.Nodes), Leader: p.Leader, Epoch: p.LeaderEpoch})
			}
		}
		resp.Topics = append(resp.Topics, m)
	}
	return resp
}

// liveNodes returns the unfenced brokers, and this one in any case.
func (b *Broker) liveNodes(image *coord.Image) []wire.NodeID {
	nodes := []wire.NodeID{b.config.Node}
	for _, other := range image.Brokers() {
		if !other.Fenced && other.Node != b.config.Node {
			nodes = append(nodes, other.Node)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// reachable says whether a client that knows nodes can at least read a partition.
func (b *Broker) reachable(id wire.PartitionID, leader wire.NodeID, nodes []wire.NodeAddr) wire.Code {
	switch {
	case leader == wire.NoNode:
		return wire.CodeOffline
	case leader == b.config.Node:
		_, _, err := b.data.Reader(id)
		return wire.CodeOf(err)
	case !slices.ContainsFunc(nodes, func(n wire.NodeAddr) bool { return n.ID == leader }):
		return wire.CodeNotLeader
	}
	return wire.CodeOK
}

func replicaSets(t *coord.Topic) []wire.ReplicaSet {
	sets := make([]wire.ReplicaSet, len(t.States))
	for n, p := range t.States {
		sets[n] = wire.ReplicaSet{Replicas: p.Replicas, ISR: p.ISR}
	}
	return sets
}

// selectTopics yields all topics by name, or the named ones in that order, with
// nil for an unknown name.
func selectTopics(image *coord.Image, names []string, all bool) iter.Seq2[string, *coord.Topic] {
	return func(yield func(string, *coord.Topic) bool) {
		if all {
			for _, t := range image.Topics() {
				if !yield(t.Name, t) {
					return
				}
			}
			return
		}
		for _, name := range names {
			if !yield(name, image.Topic(name)) {
				return
			}
		}
	}
}

func (b *Broker) recovery(_ *admission.Caller, _ *wire.RecoveryRequest, reply func(wire.Message, error)) {
	reply(&wire.RecoveryResponse{Lines: b.Recovery()}, nil)
}
