package broker

import (
	"log/slog"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/group"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/broker/internal/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func (b *Broker) groupService() (service, error) {
	b.groups = group.New(group.Config{
		Shard: b.shardConfig(wire.GroupCoordinator), Node: b.config.Node, Cluster: groupCluster{b},
		NewID: b.env.NewID, Retention: b.config.GroupRetention,
		OnRebalance: func(g wire.GroupSummary, r wire.GroupRebalance) {
			b.event(EventGroupRebalanced, slog.String("group", g.Name), slog.String("cause", r.Cause), slog.Int("members", int(g.MemberCount)),
				slog.Int("generation", int(r.Generation)), slog.Duration("took", time.Duration(r.DurationMillis)*time.Millisecond))
		},
		OnExpire: func(name string) { b.event(EventGroupExpired, slog.String("group", name)) },
	})
	backlogs := &group.Backlogs{Reader: b.data.Reader, Remote: b.tier.Backlog, Now: b.time, Queue: b.work.NewDetachedQueue("group lag", 2, 1024)}
	return service{
		calls: map[wire.API]func(*wire.Call){
			wire.APIFindCoordinator: b.serveFindCoordinator,
			wire.APIJoinGroup:       handle(b, b.joinGroup),
			wire.APISyncGroup:       handle(b, b.syncGroup),
			wire.APIGroupHeartbeat:  handle(b, b.groupHeartbeat),
			wire.APILeaveGroup:      handle(b, b.leaveGroup),
			wire.APIOffsetCommit:    handle(b, b.commitOffsets),
			wire.APIOffsetFetch:     handle(b, b.fetchOffsets),
			wire.APIListGroups:      handle(b, b.listGroups),
			wire.APIDescribeGroup:   handle(b, b.describeGroup),
			wire.APIDeleteGroup:     handle(b, b.deleteGroup),
		},
		peer: map[wire.API]func(*wire.Call){
			wire.APIPartitionLag: backlogs.Serve,
			// For the console of another broker.
			wire.APIListGroups: handlePeer(func(req *wire.ListGroupsRequest, reply func(wire.Message, error)) { b.listGroups(nil, req, reply) }),
			wire.APIDescribeGroup: handlePeer(func(req *wire.DescribeGroupRequest, reply func(wire.Message, error)) {
				b.describeGroup(nil, req, reply)
			}),
		},
		health:  b.groups.Health,
		metrics: b.groups.WriteMetrics,
		changed: func(*coord.Image) { b.groups.Refresh() },
		drain:   b.groups.Close,
	}, nil
}

// groupCluster implements group.Cluster.
type groupCluster struct{ b *Broker }

func (c groupCluster) Topic(name string) group.Topic { return groupTopic(c.b.Image().Topic(name)) }

func (c groupCluster) TopicByID(id wire.TopicID) group.Topic {
	return groupTopic(c.b.Image().TopicByID(id))
}

func groupTopic(t *coord.Topic) group.Topic {
	if t == nil || t.Internal() {
		return group.Topic{}
	}
	return group.Topic{Name: t.Name, ID: t.ID, Partitions: len(t.Partitions)}
}

func (c groupCluster) Leader(id wire.PartitionID) wire.NodeID {
	if p := c.b.Image().Partition(id); p != nil {
		return p.Leader
	}
	return wire.NoNode
}

func (c groupCluster) Call(to wire.NodeID, req, resp wire.Message, done func(error)) {
	c.b.net.Call(to, peer.Service, req, resp, done)
}

func (b *Broker) joinGroup(who *admission.Caller, req *wire.JoinGroupRequest, reply func(wire.Message, error)) {
	join := func(err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		b.groups.Join(req, who.Addr, func(a wire.GroupAssignment, err error) { reply(&wire.JoinGroupResponse{GroupAssignment: a}, err) })
	}
	if slices.ContainsFunc(req.Topics, func(name string) bool { return b.Image().Topic(name) == nil }) {
		b.barrier(join) // the member may just have created it
		return
	}
	join(nil)
}

func (b *Broker) syncGroup(_ *admission.Caller, req *wire.SyncGroupRequest, reply func(wire.Message, error)) {
	b.groups.Sync(req.GroupMember, func(err error) { reply(&wire.SyncGroupResponse{}, err) })
}

func (b *Broker) groupHeartbeat(_ *admission.Caller, req *wire.GroupHeartbeatRequest, reply func(wire.Message, error)) {
	b.groups.CountRetries(req.GroupMember, req.Retries)
	b.groups.Heartbeat(req.GroupMember, time.Duration(req.MaxWaitMillis)*time.Millisecond, func(a wire.GroupAssignment, err error) {
		reply(&wire.GroupHeartbeatResponse{GroupAssignment: a}, err)
	})
}

func (b *Broker) leaveGroup(_ *admission.Caller, req *wire.LeaveGroupRequest, reply func(wire.Message, error)) {
	b.groups.CountRetries(req.GroupMember, req.Retries)
	b.groups.Leave(req.GroupMember, func(err error) { reply(&wire.LeaveGroupResponse{}, err) })
}

func (b *Broker) commitOffsets(_ *admission.Caller, req *wire.OffsetCommitRequest, reply func(wire.Message, error)) {
	b.groups.CommitInOrder(req.GroupMember, req.Offsets, req.Order, func(err error) { reply(&wire.OffsetCommitResponse{}, err) })
}

func (b *Broker) fetchOffsets(_ *admission.Caller, req *wire.OffsetFetchRequest, reply func(wire.Message, error)) {
	b.groups.Fetch(req.Group, req.Partitions, req.Stable, func(offsets []wire.FetchedOffset, err error) {
		reply(&wire.OffsetFetchResponse{Offsets: offsets}, err)
	})
}

func (b *Broker) listGroups(_ *admission.Caller, req *wire.ListGroupsRequest, reply func(wire.Message, error)) {
	b.groups.ListShard(req.Shard, func(groups []wire.GroupSummary, err error) {
		reply(&wire.ListGroupsResponse{Groups: groups}, shard.ListingError(err))
	})
}

func (b *Broker) describeGroup(_ *admission.Caller, req *wire.DescribeGroupRequest, reply func(wire.Message, error)) {
	b.groups.DescribeLag(req.Group, func(d *wire.GroupDescription, err error) {
		if err != nil {
			reply(nil, err)
			return
		}
		reply(&wire.DescribeGroupResponse{GroupDescription: *d}, nil)
	})
}

func (b *Broker) deleteGroup(_ *admission.Caller, req *wire.DeleteGroupRequest, reply func(wire.Message, error)) {
	done := func(err error) { reply(&wire.DeleteGroupResponse{}, err) }
	if len(req.Partitions) > 0 {
		b.groups.DeleteAllOrNone(req.Group, req.Partitions, done)
	} else {
		b.groups.Delete(req.Group, done)
	}
}
