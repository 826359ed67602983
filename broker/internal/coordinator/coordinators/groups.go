package coordinators

import (
	"log/slog"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/cluster/changes"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Groups is the group coordinator of a broker.
type Groups struct {
	*group.Coordinator
	// Backlogs measures consumer lag in the partitions led here.
	Backlogs *group.Backlogs

	node *node.Node
}

func newGroups(c Config, feed *changes.Feed) *Groups {
	g := &Groups{node: c.Node}
	g.Coordinator = group.New(group.Config{
		Shard: c.shardConfig(wire.GroupCoordinator), Node: c.Node.ID(), Cluster: groupCluster{c.Node},
		RestoredAt: func() int64 {
			at, _ := c.Node.Image().Imported(coord.GroupsTopic)
			return at
		},
		Image: c.Node.Image, NewID: c.NewID, Retention: c.GroupRetention,
		Follow: func() group.Poll { return feed.NewCursor().Poll }, OnBacklog: feed.Note,
		OnRebalance: func(g wire.GroupSummary, r wire.GroupRebalance) {
			c.Events.Record(events.GroupRebalanced, slog.String("group", g.Name), slog.String("cause", r.Cause), slog.Int("members", int(g.MemberCount)),
				slog.Int("generation", int(r.Generation)), slog.Duration("took", time.Duration(r.DurationMillis)*time.Millisecond))
		},
		OnRewind: func(r group.Rewind) { c.recordRewind(r.ID, r.From, r.To, slog.String("group", r.Group)) },
		OnExpire: func(name string) { c.Events.Record(events.GroupExpired, slog.String("group", name)) },
	})
	g.Backlogs = &group.Backlogs{
		Reader: c.Data.Reader, Remote: c.RemoteBacklog, RemoteGaps: c.Data.RemoteGaps,
		Now: c.Node.Now, Queue: c.Work.NewDetachedQueue("group lag", 2, 1024),
	}
	return g
}

// Join adds a member. It first catches up with the metadata if a topic is unknown,
// since the member may just have created it.
func (g *Groups) Join(req *wire.JoinGroupRequest, addr string, done func(wire.GroupAssignment, error)) {
	if !slices.ContainsFunc(req.Topics, func(name string) bool { return g.node.Image().Topic(name) == nil }) {
		g.Coordinator.Join(req, addr, done)
		return
	}
	g.node.Barrier(func(err error) {
		if err != nil {
			done(wire.GroupAssignment{}, err)
			return
		}
		g.Coordinator.Join(req, addr, done)
	})
}

// groupCluster implements group.Cluster.
type groupCluster struct{ node *node.Node }

func (c groupCluster) Topic(name string) group.Topic { return groupTopic(c.node.Image().Topic(name)) }

func (c groupCluster) TopicByID(id wire.TopicID) group.Topic {
	return groupTopic(c.node.Image().TopicByID(id))
}

func (groupCluster) ChangedTopics(old, image *coord.Image) []string {
	return changes.TopicNames(old, image)
}

func groupTopic(t *coord.Topic) group.Topic {
	if t == nil || t.Internal() {
		return group.Topic{}
	}
	return group.Topic{Name: t.Name, ID: t.ID, Partitions: len(t.Partitions)}
}

func (c groupCluster) Leader(id wire.PartitionID) wire.NodeID {
	if p := c.node.Image().Partition(id); p != nil {
		return p.Leader
	}
	return wire.NoNode
}

func (c groupCluster) Call(to wire.NodeID, req, resp wire.Message, done func(error)) {
	c.node.Net().Call(to, peernet.Service, req, resp, done)
}
