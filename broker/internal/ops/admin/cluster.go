package admin

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// maxTrash bounds the trashed topics in a response.
const maxTrash = 10_000

// DescribeCluster describes brokers and health. It also answers without a
// quorum, since that is when an operator needs it most.
func (s *Service) DescribeCluster(_ *admission.Caller, _ *wire.DescribeClusterRequest, reply func(wire.Message, error)) {
	s.describe(false, func(d *wire.DescribeClusterResponse, _ []*query) { reply(d, nil) })
}

// describe passes done the description, and the queries parallel to its nodes.
func (s *Service) describe(withFindings bool, done func(*wire.DescribeClusterResponse, []*query)) {
	s.Node.Barrier(func(err error) {
		image, controller := s.Node.Image(), wire.NoNode
		if err == nil {
			controller = s.Node.Coord().Controller()
		}
		queries := s.nodeQueries(image)
		for _, q := range queries {
			q.withFindings = withFindings
		}
		s.gather(image, queries, func() { done(s.description(image, controller, queries), queries) })
	})
}

// nodeQueries returns a query for each broker, ascending by id.
func (s *Service) nodeQueries(image *coord.Image) (queries []*query) {
	nodes := slices.Clone(s.Node.Coord().Voters()) // a voter may not have registered yet
	for _, b := range image.Brokers() {
		nodes = append(nodes, b.Node)
	}
	slices.Sort(nodes)
	for _, node := range slices.Compact(nodes) {
		queries = append(queries, &query{node: node})
	}
	return queries
}

func (s *Service) description(image *coord.Image, controller wire.NodeID, queries []*query) *wire.DescribeClusterResponse {
	voters := s.Node.Coord().Voters()
	resp := &wire.DescribeClusterResponse{
		Cluster: s.Node.Cluster(), Controller: controller, Level: int16(image.Level()), MaxLevel: int16(coord.MaxLevel), Throttle: Throttle(image),
		Warnings: warnings(image, voters), TopicDefaults: image.TopicDefaults(), NodeThrottles: nodeThrottles(image),
		KafkaListeners: kafkaListeners(image),
	}
	countPartitions(resp, image)
	for _, q := range queries {
		addNode(resp, image, q, slices.Contains(voters, q.node))
	}
	return resp
}

func kafkaListeners(image *coord.Image) (all []wire.NodeListener) {
	for _, b := range image.Brokers() {
		for _, l := range b.Listeners {
			if name, ok := l.KafkaName(); ok {
				all = append(all, wire.NodeListener{Node: b.Node, Name: name, Addr: l.Addr})
			}
		}
	}
	slices.SortFunc(all, func(a, b wire.NodeListener) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Name, b.Name))
	})
	return all
}

func countPartitions(resp *wire.DescribeClusterResponse, image *coord.Image) {
	count := func(counter *int32, yes bool) {
		if yes {
			*counter++
		}
	}
	for t := range image.AllTopics() {
		if t.Trashed() && len(resp.Trash) < maxTrash {
			resp.Trash = append(resp.Trash, wire.TrashedTopic{Name: t.Name, ID: t.ID, PurgeAt: t.PurgeAt})
		}
		for _, p := range t.States {
			resp.Partitions++
			count(&resp.Offline, p.Leader == wire.NoNode)
			count(&resp.UnderReplicated, p.UnderReplicated())
			count(&resp.UnderMinISR, !image.CanCommit(t, p, p.ISR))
			count(&resp.Moving, p.Moving())
		}
	}
}

func addNode(resp *wire.DescribeClusterResponse, image *coord.Image, q *query, voter bool) {
	b, load := cmp.Or(image.Broker(q.node), new(coord.Broker)), image.Load(q.node)
	n := wire.NodeDescription{
		ID: q.node, Addr: cmp.Or(b.Addr(coord.ListenerClient), b.Addr(coord.ListenerTLS)), Rack: b.Rack, Pool: b.Pool,
		Reason: whyDown(b, q.err), Voter: voter, Draining: b.Draining, Leaving: b.Leaving,
		Replicas: int32(load.Replicas), Leaders: int32(load.Leaders), Dirs: q.response.Dirs,
	}
	n.Up = n.Reason == ""
	for _, d := range b.Dirs {
		if at := slices.IndexFunc(n.Dirs, func(known wire.DirDescription) bool { return known.ID == d.ID }); at >= 0 {
			n.Dirs[at].Failed = n.Dirs[at].Failed || d.Failed
		} else {
			n.Dirs = append(n.Dirs, wire.DirDescription{ID: d.ID, Path: d.Path, Failed: d.Failed, Replicas: int32(image.Hosted(d.ID)), Bytes: -1, Free: -1})
		}
	}
	if b.Witness() { // so that no version of `cluster rebalance` plans a replica for it
		for at := range n.Dirs {
			n.Dirs[at].Free = 0
		}
	}
	resp.Offline += q.response.Offline
	if !n.Up && q.err != nil {
		resp.Offline += n.Leaders // no controller has moved them yet
	}
	for _, w := range q.response.Warnings {
		resp.Warnings = append(resp.Warnings, fmt.Sprintf("node %d: %s", q.node, w))
	}
	resp.Nodes = append(resp.Nodes, n)
}

// whyDown returns "" for a broker that is up. err is the outcome of its query.
func whyDown(b *coord.Broker, err error) string {
	switch {
	case b.Stopping:
		return "shut down"
	case b.Fenced && b.Epoch == 0:
		return "has not registered"
	case b.Fenced:
		return cmp.Or(b.Reason, "starting")
	case err == nil, errors.Is(err, wire.CodeBusy):
		return ""
	}
	return "does not respond"
}

func warnings(image *coord.Image, voters []wire.NodeID) (all []string) {
	if image.Level() < coord.MaxLevel {
		all = append(all, fmt.Sprintf("the cluster is at feature level %d; once every node runs this version, run `teralog cluster upgrade`", image.Level()))
	}
	brokers := len(image.Brokers())
	if brokers > 1 && len(voters) < 3 {
		all = append(all, "with fewer than three voters, the loss of one stops failover and all metadata changes")
	}
	var single []string
	for _, t := range image.Topics() {
		if brokers > 1 && t.Replication() == 1 {
			single = append(single, t.Name)
		}
	}
	if len(single) > 0 {
		all = append(all, fmt.Sprintf("topics with only one replica: %d; add replicas with `teralog topic alter %s -r %d`",
			len(single), single[0], min(brokers, coord.DefaultReplication)))
	}
	return all
}
