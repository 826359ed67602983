package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

const (
	maxHeartbeatWait = time.Second
	patternInterval  = 5 * time.Second // between searches for topics that match
)

var errProcessTimeout = wire.Errorf(wire.CodeUnknownMember, "left the group because Poll was not called within ProcessTimeout")

// membershipLost reports whether joining again is the remedy for err.
func membershipLost(err error) bool {
	code := wire.CodeOf(err)
	return code == wire.CodeUnknownMember || code == wire.CodeIllegalGeneration
}

// A groupSession is one membership, from the join until it is lost or given up.
type groupSession struct {
	g       *GroupConsumer
	who     wire.GroupMember // without a generation
	ctx     context.Context
	end     context.CancelCauseFunc
	left    chan struct{}      // closed after the end, once the coordinator was told
	abandon context.CancelFunc // stops telling it
	lease   atomic.Int64       // until when, by Client.now, the coordinator keeps the member
	retries atomic.Uint64      // begun by handlers

	flushWanted chan struct{}
	flushing    chan struct{} // holds a token during a flush, and guards synced
	synced      int32

	fencing bool // passFences runs; guarded by g.x.mu

	// Guarded by g.mu.
	latest  wire.GroupAssignment
	applied wire.GroupAssignment // by Poll
	loaded  []*claim             // for Poll to activate
	marks   map[wire.PartitionID]wire.GroupOffset
}

func (g *GroupConsumer) startSession() *groupSession {
	s := &groupSession{g: g, who: wire.GroupMember{Group: g.o.Group, Member: randomName(), Instance: g.o.Instance},
		left: make(chan struct{}), flushWanted: make(chan struct{}, 1), flushing: make(chan struct{}, 1),
		marks: map[wire.PartitionID]wire.GroupOffset{}}
	ctx, abandon := context.WithCancel(g.c.ctx)
	s.abandon = abandon
	s.ctx, s.end = context.WithCancelCause(ctx)
	s.lease.Store(-1)
	g.loops.Go(s.runCommits)
	g.loops.Go(func() {
		defer abandon()
		defer close(s.left)
		s.end(s.run())
		if cause := context.Cause(s.ctx); cause != ErrClosed && cause != context.Canceled {
			g.c.observer.observe(Sample{Activity: ActivityAssign, Group: g.o.Group, Err: cause})
		}
		g.wake()
		s.leave(ctx)
	})
	return s
}

func (s *groupSession) at(generation int32) wire.GroupMember {
	who := s.who
	who.Generation = generation
	return who
}

func (s *groupSession) ask(ctx context.Context, longPoll time.Duration, req, resp wire.Message) error {
	return shardCall{c: s.g.c, conns: s.g.conns, kind: wire.GroupCoordinator, longPoll: longPoll}.byKey(ctx, s.who.Group, req, resp)
}

// run joins and sends heartbeats until the membership ends.
func (s *groupSession) run() error {
	g := s.g
	sub := newSubscription(g.o.Topics, g.o.Pattern)
	err := sub.update(s.ctx, g.c.meta)
	if err == nil {
		err = g.noteOriginalPartitions(s.ctx, sub.topics)
	}
	if err == nil {
		err = s.join(sub.topics)
	}
	if err == nil {
		g.loops.Go(s.watchCoordinator)
		g.loops.Go(s.watchTopics)
	}
	if err == nil && g.o.Pattern != nil {
		g.loops.Go(func() { s.end(s.followPattern(sub)) })
	}
	for err == nil {
		if since := g.idleSince.Load(); since >= 0 && g.c.now()-time.Duration(since) > g.o.ProcessTimeout {
			return errProcessTimeout
		}
		err = s.heartbeat()
	}
	return err
}

// watchCoordinator asks other brokers who the coordinator is. One that is cut off
// from its cluster keeps accepting heartbeats while its successor expires the session.
func (s *groupSession) watchCoordinator() {
	call := shardCall{c: s.g.c, kind: wire.GroupCoordinator}
	call.shard = wire.ShardOf(s.who.Group, len(call.c.coordinators.get(call.kind)))
	for task.Sleep(s.ctx, s.g.o.SessionTimeout/3) {
		call.check(s.ctx, call.leader())
	}
}

func (s *groupSession) newest() wire.GroupMember {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	return s.at(s.latest.Generation)
}

func (s *groupSession) join(topics []string) error {
	o, sent := &s.g.o, s.g.c.now()
	req := wire.JoinGroupRequest{GroupMember: s.newest(), Client: s.g.c.o.Name, Topics: topics, Strategy: o.Strategy, Temporary: o.Temporary,
		SessionMillis: uint32(o.SessionTimeout.Milliseconds()), RebalanceMillis: uint32(o.ProcessTimeout.Milliseconds())}
	var resp wire.JoinGroupResponse
	err := s.ask(s.ctx, 0, &req, &resp)
	if err == nil {
		s.receive(resp.GroupAssignment, sent)
	}
	return err
}

func (s *groupSession) heartbeat() error {
	sent := s.g.c.now()
	// A lease that is nearly or already over is renewed without a long wait.
	wait := max(min((time.Duration(s.lease.Load())-sent)/3, maxHeartbeatWait), 0)
	var resp wire.GroupHeartbeatResponse
	req := wire.GroupHeartbeatRequest{GroupMember: s.newest(), MaxWaitMillis: uint32(wait.Milliseconds()), Retries: s.retries.Load()}
	err := s.ask(s.ctx, wait, &req, &resp)
	if err == nil {
		s.receive(resp.GroupAssignment, sent)
	}
	return err
}

// receive counts the lease from when the request was sent, since the coordinator
// cannot have started its own timer earlier.
func (s *groupSession) receive(a wire.GroupAssignment, sent time.Duration) {
	g := s.g
	g.mu.Lock()
	defer g.mu.Unlock()
	if old := s.lease.Swap(int64(sent + g.o.SessionTimeout)); time.Duration(old) <= g.c.now() {
		g.wake()
	}
	if a.Generation > s.latest.Generation {
		s.latest = a
		g.c.observer.observe(Sample{Activity: ActivityAssign, Group: g.o.Group})
		g.wake()
	}
}

// leave spares the group the wait for the session timeout. If it fails, that
// timeout has the same effect.
func (s *groupSession) leave(ctx context.Context) {
	g := s.g
	reserved := g.o.Instance != "" && !g.o.Temporary && context.Cause(s.ctx) == ErrClosed
	if reserved || g.c.coordinators.get(wire.GroupCoordinator) == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, min(g.o.SessionTimeout, 3*time.Second))
	defer cancel()
	s.ask(ctx, 0, &wire.LeaveGroupRequest{GroupMember: s.who, Retries: s.retries.Load()}, new(wire.LeaveGroupResponse))
}

// noteOriginalPartitions records which partitions exist before the first join, or
// existed when the group last ran. Starting a newer one at its end would lose the
// records that reach it before it is assigned.
func (g *GroupConsumer) noteOriginalPartitions(ctx context.Context, topics []string) error {
	g.mu.Lock()
	known := g.original != nil
	g.mu.Unlock()
	if known || g.o.Range.From == Start() && g.o.RangeOf == nil {
		return nil
	}
	if err := g.c.meta.refresh(ctx, topics...); err != nil {
		return err
	}
	counts, firstAdded := map[wire.TopicID]int32{}, map[wire.PartitionID]bool{}
	for _, name := range topics {
		if t := g.c.meta.cached(name); t != nil {
			counts[t.id] = int32(len(t.parts))
			for _, growth := range t.growths {
				firstAdded[wire.PartitionID{Topic: t.id, Partition: int32(len(growth.Epochs))}] = true
			}
		}
	}
	committed, stopped, err := g.committedPartitions(ctx, counts, len(firstAdded) > 0)
	if err != nil {
		return err
	}
	for id, n := range committed {
		// Members that have stopped committed every partition that existed. Others may
		// be starting or have crashed, so their offsets count only if they end at a growth.
		if stopped || firstAdded[wire.PartitionID{Topic: id, Partition: n}] {
			counts[id] = n
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.original = counts
	return nil
}

// committedPartitions returns, by topic, the partition after the last one with an
// offset. It skips a group that still has members, unless evenIfActive is set,
// and one whose offsets reach the given widths of the topics.
func (g *GroupConsumer) committedPartitions(
	ctx context.Context, widths map[wire.TopicID]int32, evenIfActive bool,
) (counts map[wire.TopicID]int32, stopped bool, err error) {
	n, err := g.c.coordinators.shardCount(ctx, wire.GroupCoordinator, true)
	if err != nil {
		return nil, false, err
	}
	var list wire.ListGroupsResponse
	shard := wire.ShardOf(g.o.Group, n)
	err = g.c.coordinators.askShard(ctx, wire.GroupCoordinator, shard, &wire.ListGroupsRequest{Shard: shard}, &list)
	i := slices.IndexFunc(list.Groups, func(s wire.GroupSummary) bool { return s.Name == g.o.Group && s.ProtocolType == wire.NativeProtocol })
	if err != nil || i < 0 {
		return nil, false, err
	}
	stopped = list.Groups[i].State == wire.GroupEmpty
	if !stopped && !evenIfActive || g.committedToLast(ctx, widths) {
		return nil, stopped, nil
	}
	var stored wire.OffsetFetchResponse
	err = g.c.coordinators.askShard(ctx, wire.GroupCoordinator, shard, &wire.OffsetFetchRequest{Group: g.o.Group}, &stored)
	counts = map[wire.TopicID]int32{}
	for _, o := range stored.Offsets { // ascending
		counts[o.ID.Topic] = o.ID.Partition + 1
	}
	return counts, stopped, err
}

// committedToLast reports whether the last partition of each topic is known to have an offset.
// That is the usual case, and spares each member a download of all the group's offsets.
func (g *GroupConsumer) committedToLast(ctx context.Context, widths map[wire.TopicID]int32) bool {
	if len(widths) == 0 {
		return false
	}
	var last []wire.PartitionID
	for id, n := range widths {
		last = append(last, wire.PartitionID{Topic: id, Partition: n - 1})
	}
	offsets, err := g.c.fetchOffsets(ctx, g.conns, g.o.Group, last)
	return err == nil && !slices.ContainsFunc(offsets, func(o wire.FetchedOffset) bool { return o.Offset < 0 })
}
