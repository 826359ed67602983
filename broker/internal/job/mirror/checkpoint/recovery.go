package checkpoint

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/standby"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// lastCutWait is how long a forced promotion waits for one more cut from a source that
// answered the last time, and then for the leaders' figures.
const lastCutWait = 500 * time.Millisecond

// A recovery is a checkpointer's part of a promotion, under one version of the record. Its steps can be repeated.
//
// While the record is choosing, the base may still advance. The next version fences late
// copies of pages. While it is recovery, the base's state is put in place. The partitions fork only afterwards.
type recovery struct {
	k *Checkpointer
	r *upstream.Instance
}

func (x recovery) run(co *task.Coro) error {
	steps := []func(*task.Coro) error{x.recoverTopics}
	if x.r.Stage() == meta.Choosing {
		steps = []func(*task.Coro) error{x.choose}
	} else if x.r.Forced {
		steps = append(steps, x.commitOffsets)
	}
	if err := co.Steps(steps...); err != nil || x.k.stopped {
		return err
	}
	return x.k.s.Commit(co, x.k.s.Submit, coord.Put{Ops: []coord.Op{x.r.Next().Op()}})
}

func (x recovery) choose(co *task.Coro) error {
	k := x.k
	await := func(done func() bool) {
		for deadline := k.s.Now().Mono + lastCutWait; !done() && k.s.Now().Mono < deadline; {
			co.Sleep(stepInterval / 5)
		}
	}
	await(func() bool { return k.poller.tried == x.r.Version || k.poller.failing() })
	await(func() bool {
		return len(k.queue.Cuts()) == 0 || k.poll(co, x.r) == nil && k.copies().stale.Len() == 0
	})
	return k.advance(co)
}

// A recoveryTopic is a mirrored topic and its state in the base.
type recoveryTopic struct {
	meta.Link
	at *standby.Topic
}

// topics leaves to a planned promotion the topics whose delayed records are not final.
func (x recovery) topics() (all []recoveryTopic) {
	for l, t := range x.k.covered() {
		if x.r.Stage() != meta.Recovering || x.r.Forced || t.Final() && !t.Hidden {
			all = append(all, recoveryTopic{l, t})
		}
	}
	return all
}

// recoverTopics activates the recorded topics even if others fail, since --no-cut may end the recovery.
func (x recovery) recoverTopics(co *task.Coro) error { return cmp.Or(x.record(co), x.activate(co)) }

// record stores on what each topic lands. By force it also rewinds the topic, even if nothing
// must go: the new leader epochs fence the appends that the scan has not seen.
func (x recovery) record(co *task.Coro) error {
	s := x.k.s
	if err := co.Wait(s.Barrier); err != nil {
		return err
	}
	return host.Each(co, x.topics(), func(co *task.Coro, t recoveryTopic) error {
		if _, done := meta.RecoveredOf(s.Image(), x.r.ID, t.Topic); done {
			return nil
		}
		at := min(x.k.base.TimeOf(t.at), x.k.base.Time) // that of its offsets; the latest of these is reported for the whole mirror
		on := meta.Recovered{MirrorCutTopic: wire.MirrorCutTopic{Time: at, Delays: t.at.CountDelays()}, Age: x.k.Age()}
		on.Ahead = x.k.base.TimeOf(t.at) - at
		own, boundaries, err := x.countPending(co, t)
		if err != nil {
			return err
		}
		on.Activating, on.Own, on.Boundaries = on.Delays > 0, own, boundaries
		cmd := coord.MirrorTopic{ID: t.Topic.ID, If: []coord.Op{{Table: meta.MirrorsTable, Key: x.r.Name, Expect: x.r.Version}}}
		if x.r.Forced {
			tails, err := x.scan(co, t)
			if err != nil {
				return host.About("topic "+t.Topic.Name, err)
			}
			for _, tail := range tails {
				cmd.Rewind, on.CopyEnds = append(cmd.Rewind, tail.Next), append(on.CopyEnds, tail.End)
				on.StableEnds = append(on.StableEnds, tail.Stable)
			}
		}
		cmd.Link = on.Op(x.r.ID, t.Topic)
		return s.Commit(co, s.Submit, cmd)
	})
}

func (x recovery) commitOffsets(co *task.Coro) error {
	if mem.Mutant("promotion keeps older offsets") {
		return nil
	}
	return commitOffsets(co, x.r, x.k.base.Number, x.k.groupOffsets(), func(string, bool) {})
}

// activate makes the base's delayed records pending. They stay frozen until their topic is writable.
func (x recovery) activate(co *task.Coro) error {
	s := x.k.s
	if err := co.Wait(s.Barrier); err != nil {
		return err
	}
	return host.Each(co, x.topics(), func(co *task.Coro, t recoveryTopic) error {
		for {
			on, ok := meta.RecoveredOf(s.Image(), x.r.ID, t.Topic)
			if !ok {
				return host.ErrWait
			}
			if !on.Activating {
				return nil
			}
			var err error
			if on.Own == meta.Counted {
				on.Activating, err = false, x.cancelUntaken(co, t, on)
			} else {
				err = x.activateParts(co, t, &on)
			}
			if err == nil {
				err = s.Commit(co, s.Submit, coord.Put{Ops: []coord.Op{on.Op(x.r.ID, t.Topic)}})
			}
			if err != nil || !on.Activating {
				return err
			}
		}
	})
}

func (x recovery) activateParts(co *task.Coro, t recoveryTopic, on *meta.Recovered) error {
	err := host.Each(co, t.at.Parts(), func(co *task.Coro, part cut.Part) (err error) {
		id := t.at.Copy(cut.PartitionOf(part))
		switch p := part.(type) {
		case *cut.PendingPart:
			if copied := copiedPart(t.at, p); len(copied.Spans) > 0 {
				req := activateRequest{x.k.address(x.r), id, on.Boundaries[x.k.s.Coordinators.Delays.Coordinator().Shard(id)]}
				err = AskDelays(co, x.k.s, id, req, cut.Encode(copied))
			}
		case *cut.UntakenPart:
			if on.Sealed { // a planned promotion cannot delete them from the source
				on.Delays -= int64(len(p.Records))
				return nil
			}
			req := &peer.ImportDelaysRequest{Mirror: x.r.Name, Version: x.r.Version, Target: id, Records: p.Records}
			err = co.Wait(func(done func(error)) { x.k.s.CallCoordinator(wire.DelayCoordinator, id.String(), req, done) })
		}
		return host.About(fmt.Sprintf("delayed records of %s/%d", t.Topic.Name, id.Partition), err)
	})
	if err != nil {
		return err
	}
	pending, _, err := x.countPending(co, t)
	on.Count(pending, len(t.at.Cancelled) > 0)
	return err
}

// cancelUntaken applies the tombstones that were still in the source's delay topics. It follows the
// count, which would take their records for lost.
func (x recovery) cancelUntaken(co *task.Coro, t recoveryTopic, on meta.Recovered) error {
	shards := x.k.s.Image().TopicByID(coord.DelaysTopic)
	if on.Delays+on.Lost <= 0 || shards == nil {
		return nil
	}
	byShard := map[int32]int32{} // any of its partitions
	for n := range int32(len(t.Topic.States)) {
		byShard[wire.ShardOf(t.at.Copy(n).String(), len(shards.States))] = n
	}
	return host.Each(co, t.at.Cancelled, func(co *task.Coro, p *cut.CancelPart) error {
		return host.Each(co, slices.Sorted(maps.Values(byShard)), func(co *task.Coro, partition int32) error {
			req := activateRequest{Address: x.k.address(x.r), Target: t.at.Copy(partition)}
			return host.About("cancelled records of "+t.Topic.Name, AskDelays(co, x.k.s, req.Target, req, p.Encoded))
		})
	})
}

// CancelExported applies the base's tombstones again where an export has replaced lost copies, since the sealed source has not.
func (k *Checkpointer) CancelExported(co *task.Coro, in *upstream.Instance) error {
	x := recovery{k, in}
	return host.Each(co, x.topics(), func(co *task.Coro, t recoveryTopic) error {
		if on, _ := meta.RecoveredOf(x.k.s.Image(), x.r.ID, t.Topic); on.Lost > 0 {
			return x.cancelUntaken(co, t, on)
		}
		return nil
	})
}

// countPending covers the partitions that have delayed records in the base.
func (x recovery) countPending(co *task.Coro, t recoveryTopic) (sum int64, boundaries map[int32]wire.Offset, _ error) {
	boundaries = map[int32]wire.Offset{}
	var partitions []int32
	for _, p := range t.at.Pending {
		if len(t.at.Spans(p)) > 0 {
			partitions = append(partitions, p.Partition)
		}
	}
	for _, p := range t.at.Untaken {
		partitions = append(partitions, p.Partition)
	}
	err := host.Each(co, cut.Distinct(partitions), func(co *task.Coro, partition int32) error {
		var n delay.Count
		req := countRequest{x.k.address(x.r), t.at.Copy(partition)}
		node, err := delayCoordinator(co, x.k.s, req.Target)
		if err == nil {
			_, err = AskPeer(co, x.k.s, node, req, &n)
		}
		sum += n.Pending
		boundaries[n.Shard] = n.Boundary
		return host.About(fmt.Sprintf("delayed records of %s/%d", t.Topic.Name, partition), err)
	})
	return sum, boundaries, err
}

// copiedPart returns the undelivered records of a part as this cluster has them: in the copy, and in the copied pages.
func copiedPart(t *standby.Topic, p *cut.PendingPart) *cut.PendingPart {
	copied := *p
	copied.Header, copied.Spans, copied.Releasing = cut.Header{Topic: t.Local}, nil, nil
	for _, span := range t.Spans(p) {
		span.Page = wire.Offset(p.CopyNumber(span))
		copied.Spans = append(copied.Spans, span)
	}
	return &copied
}

// scan returns the finished tail of each partition.
func (x recovery) scan(co *task.Coro, t recoveryTopic) ([]fetch.Tail, error) {
	all, byLeader := make([]fetch.Tail, len(t.Topic.States)), map[wire.NodeID][]fetch.Tail{}
	for n, p := range t.Topic.States {
		if p.Leader == wire.NoNode {
			return nil, fmt.Errorf("partition %d has no leader in this cluster", n)
		}
		at := t.at.Refilled(int32(n))
		start := fetch.Tail{ID: t.at.Copy(int32(n)), Next: at.End, Stable: at.Stable, Releases: t.at.Hidden}
		start.Refills = at.End > t.at.End(int32(n)).End
		byLeader[p.Leader] = append(byLeader[p.Leader], start)
	}
	return all, host.Each(co, slices.Sorted(maps.Keys(byLeader)), func(co *task.Coro, node wire.NodeID) error {
		for o := (ScanRequest{x.k.address(x.r), byLeader[node]}); len(o.Tails) > 0; {
			if _, err := AskPeer(co, x.k.s, node, o, &o.Tails); err != nil {
				return err
			}
			for _, tail := range o.Tails {
				all[tail.ID.Partition] = tail
			}
			o.Tails = slices.DeleteFunc(o.Tails, func(t fetch.Tail) bool { return t.Done })
		}
		return nil
	})
}
