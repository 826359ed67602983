package native

import (
	"cmp"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// metadata tells a client where partitions are. Clients take a missing topic as
// final, so its absence is confirmed with the controller first.
func (s *Server) metadata(c *rpc.Call) {
	var req wire.MetadataRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	// Version 0 has no index by which a client could ignore a stale response, and
	// it takes one with too few partitions for a recreated topic.
	mayBeStale := c.Version == 0 && len(req.Topics) > 0
	if req.All && req.NamesOnly {
		resp, err := s.listNames(c, s.Node.Image(), &req)
		respond(c, resp, err)
		return
	}
	reply := func(err error) {
		image := s.Node.Image()
		resp := s.listNodes(c, image)
		s.addTopics(resp, image, &req)
		err = cmp.Or(err, ops.Withhold(s.caller(c), image, &req, resp))
		respond(c, resp, err)
	}
	if req.All || !mayBeStale && !admin.LacksTopic(s.Node.Image(), req.Topics) {
		reply(nil)
		return
	}
	s.Node.Barrier(reply)
}

func (s *Server) listNodes(c *rpc.Call, image *coord.Image) *wire.MetadataResponse {
	resp := &wire.MetadataResponse{Controller: s.Node.Coord().Controller(), Index: image.Version()}
	if s.Node.Detector().Stale() {
		resp.Controller = wire.NoNode // so that clients prefer another broker's response
	}
	for _, node := range s.Node.LiveNodes(image) {
		if addr := s.nodeAddr(c, node); addr != "" && (node == s.Node.ID() || image.Listed(image.Broker(node))) {
			resp.Nodes = append(resp.Nodes, wire.NodeAddr{ID: node, Addr: addr})
		}
	}
	return resp
}

func (s *Server) addTopics(resp *wire.MetadataResponse, image *coord.Image, req *wire.MetadataRequest) {
	for name, t := range admin.SelectTopics(image, req.Topics, req.All) {
		if req.All && !strings.Contains(name, req.Containing) {
			continue
		}
		m := wire.TopicMeta{Name: name, Code: wire.CodeUnknownTopic}
		if t != nil {
			m.Code, m.ID = wire.CodeOK, t.ID
		}
		if t != nil && !req.NamesOnly {
			var known uint64
			if i := len(resp.Topics); !req.All && i < len(req.Known) {
				known = req.Known[i]
			}
			m.Partitions, m.Digest = s.partitionsUnless(known, t, resp.Nodes)
		}
		if m.Partitions != nil {
			m.Growths = t.Growths
		}
		if m.Partitions != nil && !req.NoReplicas {
			m.Replicas = admin.ReplicaSets(t)
		}
		resp.Topics = append(resp.Topics, m)
	}
}

// partitionsUnless returns a topic's digest, and its partitions unless that is the known one.
func (s *Server) partitionsUnless(known uint64, t *coord.Topic, nodes []wire.NodeAddr) ([]wire.PartitionMeta, uint64) {
	code := func(n int32) wire.Code {
		return s.reachable(wire.PartitionID{Topic: t.ID, Partition: n}, t.Partitions[n].Leader, nodes)
	}
	cached := known != 0 && len(t.Partitions) >= minCachedPartitions
	if cached && s.digests.get(t, s.Node.Now().Mono).holds(known, code, s.Node.Now().Mono) {
		return nil, known
	}
	partitions := make([]wire.PartitionMeta, len(t.Partitions))
	for n, p := range t.Partitions {
		partitions[n] = wire.PartitionMeta{Partition: int32(n), Code: code(int32(n)), Leader: p.Leader, Epoch: p.Epoch}
	}
	d := topicDigest(t, partitions)
	if cached {
		s.digests.put(newCachedDigest(t, d, partitions, s.Node.ID(), s.Node.Now().Mono))
	}
	if d == known {
		return nil, d
	}
	return partitions, d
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

func (s *Server) findCoordinator(c *rpc.Call) {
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
func (s *Server) nodeAddr(c *rpc.Call, node wire.NodeID) string {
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
