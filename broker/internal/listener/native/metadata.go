package native

import (
	"cmp"
	"hash/crc32"
	"slices"

	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// metadata tells a client where partitions are. Clients take a missing topic as
// final, so its absence is confirmed with the controller first.
func (s *Server) metadata(c *wire.Call) {
	var req wire.MetadataRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	// Version 0 has no index by which a client could ignore a stale response, and
	// it takes one with too few partitions for a recreated topic.
	mayBeStale := c.Version == 0 && len(req.Topics) > 0 && s.Node.Image().Level() >= feature.Replication
	reply := func(err error) {
		resp := s.metadataFor(c, &req)
		err = cmp.Or(err, ops.Withhold(s.caller(c), s.Node.Image(), &req, resp))
		if req.All && req.NamesOnly {
			omitKnownListing(&req, resp)
		}
		respond(c, resp, err)
	}
	if req.All || !mayBeStale && !admin.LacksTopic(s.Node.Image(), req.Topics) {
		reply(nil)
		return
	}
	s.Node.Barrier(reply)
}

func (s *Server) metadataFor(c *wire.Call, req *wire.MetadataRequest) *wire.MetadataResponse {
	image := s.Node.Image()
	resp := &wire.MetadataResponse{Controller: s.Node.Coord().Controller(), Index: image.Version()}
	if s.Node.Detector().Stale() {
		resp.Controller = wire.NoNode // so that clients prefer another broker's response
	}
	for _, node := range s.Node.LiveNodes(image) {
		if addr := s.nodeAddr(c, node); addr != "" && (node == s.Node.ID() || image.Listed(image.Broker(node))) {
			resp.Nodes = append(resp.Nodes, wire.NodeAddr{ID: node, Addr: addr})
		}
	}
	for name, t := range admin.SelectTopics(image, req.Topics, req.All) {
		m := wire.TopicMeta{Name: name, Code: wire.CodeUnknownTopic}
		if t != nil {
			m.Code, m.ID = wire.CodeOK, t.ID
		}
		if t != nil && !req.NamesOnly {
			m.Partitions = make([]wire.PartitionMeta, len(t.States))
			for n, p := range t.Partitions {
				id := wire.PartitionID{Topic: t.ID, Partition: int32(n)}
				m.Partitions[n] = wire.PartitionMeta{Partition: id.Partition, Code: s.reachable(id, p.Leader, resp.Nodes), Leader: p.Leader, Epoch: p.Epoch}
			}
			m.Digest = topicDigest(t, m.Partitions)
			if i := len(resp.Topics); !req.All && i < len(req.Known) && req.Known[i] == m.Digest {
				m.Partitions = nil
			} else {
				m.Replicas, m.Growths = admin.ReplicaSets(t), t.Growths
			}
		}
		resp.Topics = append(resp.Topics, m)
	}
	return resp
}

// A digest is a hash that every broker computes alike. It is never 0.
type digest uint64

func (d digest) add(n uint64) digest {
	mixed := (uint64(d) ^ n) * 0x9e3779b97f4a7c15
	return digest(max(mixed^mixed>>32, 1))
}

func topicDigest(t *coord.Topic, partitions []wire.PartitionMeta) uint64 {
	d := digest(1).add(uint64(t.ID))
	for _, p := range partitions {
		d = d.add(uint64(p.Code)).add(uint64(p.Leader)).add(uint64(p.Epoch))
	}
	for _, g := range t.Growths {
		d = d.add(uint64(len(g.Epochs)))
		for _, epoch := range g.Epochs {
			d = d.add(uint64(epoch))
		}
	}
	return uint64(d)
}

// omitKnownListing follows the access rules, so that the digest tells nothing of hidden topics.
func omitKnownListing(req *wire.MetadataRequest, resp *wire.MetadataResponse) {
	d := digest(1)
	for _, t := range resp.Topics {
		d = d.add(uint64(t.ID)).add(uint64(crc32.ChecksumIEEE([]byte(t.Name))))
	}
	if resp.Digest = uint64(d); slices.Contains(req.Known, resp.Digest) {
		resp.Topics = nil
	}
}

// reachable says whether a client that knows nodes can at least read a partition.
func (s *Server) reachable(id wire.PartitionID, leader wire.NodeID, nodes []wire.NodeAddr) wire.Code {
	switch {
	case leader == wire.NoNode:
		return wire.CodeOffline
	case leader == s.Node.ID():
		_, _, err := s.Data.Reader(id)
		return wire.CodeOf(err)
	case !slices.ContainsFunc(nodes, func(n wire.NodeAddr) bool { return n.ID == leader }):
		return wire.CodeNotLeader
	}
	return wire.CodeOK
}

func (s *Server) findCoordinator(c *wire.Call) {
	var req wire.FindCoordinatorRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	s.Coordinators.Locator.Topic(req.Kind, req.Create, func(t *coord.Topic, err error) {
		if err != nil {
			s.refuse(c, err)
			return
		}
		var resp wire.FindCoordinatorResponse
		for i := 0; t != nil && i < len(t.Partitions); i++ {
			leader := s.Coordinators.Locator.Leader(t, int32(i))
			resp.Shards = append(resp.Shards, wire.ShardLeader{Node: leader, Epoch: t.Partitions[i].Epoch, Addr: s.nodeAddr(c, leader)})
		}
		c.Reply(&resp)
	})
}

// nodeAddr returns where the sender of c reaches a node: at the kind of listener that it
// used for this one. It is "" if the node has none.
func (s *Server) nodeAddr(c *wire.Call, node wire.NodeID) string {
	switch tenant := s.session(c).tenant; {
	case s.session(c).relayed && node != wire.NoNode:
		return relay.Addr(node)
	case tenant != "":
		return s.Node.ListenerAddr(node, coord.TenantListener(tenant))
	case c.Encrypted():
		return s.Node.ListenerAddr(node, coord.ListenerTLS)
	}
	return s.Node.ListenerAddr(node, coord.ListenerClient)
}
