package cut

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	maxHold       = 500 * time.Millisecond // lets a cut span a cluster with distant sites
	shareLifetime = 10 * time.Second       // if its driver has gone
	replicateWait = 2 * time.Second
)

// A round is a step that the driver has all brokers take.
type round uint8

const (
	survey round = iota
	hold
	noteGroups
	noteDelays
	noteEnds
	finish
	cancel
)

// An order is the driver's request for a round.
type order struct {
	Round    round
	Token    wire.UUID
	Metadata wire.Offset `json:",omitzero"` // the version that the broker must have
	Scope    scope       `json:",omitzero"`
	Found    findings    `json:",omitzero"`
}

// findings pass from each broker to the driver, and in part on to the others.
type findings struct {
	Releases    []wire.Batch    `json:",omitempty"` // headers
	Backlogs    []delay.Backlog `json:",omitempty"`
	Unavailable []wire.TopicID  `json:",omitempty"` // may repeat, and have delay topics

	// Only to the driver.
	NoScope     bool                              `json:",omitzero"`  // the survey must be repeated without scope.From
	Logs        map[wire.NodeID]peer.FeedPosition `json:",omitempty"` // see Cursor
	Offsets     map[int32]group.SnapshotMark      `json:",omitempty"`
	WholeShards []int32                           `json:",omitempty"`
	Marks       map[int32]txn.Mark                `json:",omitempty"`
	Ties        []txn.Tie                         `json:",omitempty"`
}

// add leaves out NoScope.
func (f *findings) add(more findings) {
	f.Releases, f.Backlogs = append(f.Releases, more.Releases...), append(f.Backlogs, more.Backlogs...)
	f.Unavailable, f.Ties = append(f.Unavailable, more.Unavailable...), append(f.Ties, more.Ties...)
	f.Marks, f.Logs, f.Offsets = merge(f.Marks, more.Marks), merge(f.Logs, more.Logs), merge(f.Offsets, more.Offsets)
	f.WholeShards = append(f.WholeShards, more.WholeShards...)
}

func merge[K comparable, V any](into, more map[K]V) map[K]V {
	if into == nil {
		return more
	}
	maps.Copy(into, more)
	return into
}

// A share is one broker's work on one cut.
type share struct {
	s      *Service
	token  wire.UUID
	image  *coord.Image
	scope  scope
	topics Set
	next   round
	began  time.Duration
	heldAt time.Duration

	shards     map[wire.TopicID][]int32 // of the coordinators, that this broker leads
	partitions []*partition             // likewise, of users' topics that may have changed; grouped by topic
	byID       map[wire.PartitionID]*partition

	surveyed     peer.FeedPosition
	parts        []Part // of groups and delays
	found        findings
	unreplicated atomic.Int32 // snapshots of delay shards, and marks
	unavailable  []wire.TopicID
}

type partition struct {
	leadership
	replica *repl.Partition
	at      End
	failed  bool // at is void, and replica may be nil
}

var errNotReady = busy("the leader of a partition is not ready")

func (p *partition) view() *repl.View {
	if p.replica == nil {
		return nil
	}
	return p.replica.View()
}

func (p *partition) check(v *repl.View) error {
	if v == nil || v.Err != nil || !v.Ready() || v.Epoch != p.epoch {
		return errNotReady
	}
	return nil
}

func (s *Service) step(co *task.Coro, o order) (*wire.MirrorCutResponse, error) {
	if o.Round == survey {
		found, err := s.survey(co, o)
		return NewResponse(found), err
	}
	h := s.shares[o.Token]
	if h == nil || o.Round != h.next && o.Round != cancel {
		return nil, errMovedOn
	}
	h.next++
	switch o.Round {
	case hold:
		found, err := h.holdCommits(co, o.Found.Unavailable)
		return NewResponse(found), err
	case noteGroups:
		var found findings
		err := h.eachShard(co, coord.GroupsTopic, func(co *task.Coro, n int32) error { return h.noteGroups(co, n, &found) })
		return NewResponse(found), err
	case noteDelays:
		err := h.eachShard(co, coord.DelaysTopic, h.noteDelays)
		return NewResponse(h.found), err
	case noteEnds:
		return NewResponse(nil), h.noteEnds(co, o.Found.Releases)
	}
	delete(s.shares, o.Token)
	if err := h.release(co); err != nil || o.Round == cancel {
		return NewResponse(nil), err
	}
	return h.finish(co, o.Found.Backlogs)
}

// survey notes the log starts before the cut, so no trim that rests on a later commit has moved them.
func (s *Service) survey(co *task.Coro, o order) (findings, error) {
	if !o.Scope.Holes || !o.Scope.Partial { // a driver of 0.7.0 would ignore the unavailable topics
		return findings{}, errOldStandby
	}
	if s.Node.Image().Version() < o.Metadata {
		if err := co.Wait(s.Node.Barrier); err != nil {
			return findings{}, err
		}
	}
	now := s.Node.Now().Mono
	maps.DeleteFunc(s.shares, func(_ wire.UUID, old *share) bool { return now-old.began > shareLifetime })
	maps.DeleteFunc(s.scans, func(_ wire.PartitionID, old *scan) bool { return now-old.used > scanLifetime })
	if len(s.shares) >= maxRequests {
		return findings{}, errTooMany
	}
	topics, known := s.scopes.resolve(o.Scope, now)
	if !known {
		return findings{NoScope: true}, nil
	}
	h := &share{
		s: s, token: o.Token, image: s.Node.Image(), scope: o.Scope, topics: topics, next: hold, began: now,
		shards: map[wire.TopicID][]int32{}, byID: map[wire.PartitionID]*partition{},
	}
	s.noteMetadata(h.image)
	changed, at := h.changedSince(o.Scope.Logs)
	h.surveyed = at
	for _, l := range h.unsurveyed(slices.Concat(changed, o.Scope.Unknown, fixedLogs(o.Scope.Routes))) {
		if err := h.add(l); err != nil {
			return findings{}, err
		}
	}
	s.shares[o.Token] = h
	return findings{Unavailable: h.unavailable, Logs: map[wire.NodeID]peer.FeedPosition{s.Node.ID(): at}}, nil
}

func (h *share) add(l leadership) error {
	p := &partition{leadership: l, replica: h.s.Node.Set().Replica(l.id), at: End{Partition: l.id.Partition}}
	if l.id.Topic < wire.FirstUserTopic {
		h.shards[l.id.Topic] = append(h.shards[l.id.Topic], l.id.Partition)
		return p.check(p.view())
	}
	h.partitions, h.byID[l.id] = append(h.partitions, p), p
	h.leaveOutOn(p, h.noteStart(p))
	return nil
}

func (h *share) noteStart(p *partition) error {
	v := p.view()
	if err := p.check(v); err != nil {
		return err
	}
	state := h.image.Partition(p.id)
	if open := v.Log.OpenTxns(); len(open) > 0 && v.Log.EpochBefore(open[0].First+1) < state.LossEpoch {
		return busy("a partition may have lost the marker of a committed transaction")
	}
	if v.Stable < v.End && !h.image.CanCommit(h.image.TopicByID(p.id.Topic), state, state.ISR) {
		return errNotReady // else all topics would wait for its markers
	}
	p.at.Start = h.s.Data.View(p.replica).Start
	return nil
}

func (h *share) eachShard(co *task.Coro, topic wire.TopicID, f func(*task.Coro, int32) error) error {
	return task.Each(co, len(h.shards[topic]), h.shards[topic], f)
}

func (h *share) holdCommits(co *task.Coro, unavailable []wire.TopicID) (found findings, _ error) {
	h.heldAt = h.s.Node.Now().Mono
	held := h.topics.With(fixedLogs(h.scope.Routes)...).Without(unavailable...) // their markers may never be written
	if mem.Mutant("mirror's cut holds no commit") {
		held = Set{}
	}
	err := h.eachShard(co, coord.TransactionsTopic, func(co *task.Coro, n int32) error {
		err := co.Wait(func(done func(error)) { h.s.Coordinators.Txns.HoldFor(held.Has, n, h.token, maxHold, done) })
		if err != nil {
			return err
		}
		return h.noteTies(co, n, &found)
	})
	return found, err
}

func (h *share) replicated(err error) {
	if err == nil {
		h.unreplicated.Add(-1)
	}
}

func (h *share) wantsOffsets(name string, topic wire.TopicID) bool {
	if !h.topics.Has(topic) || len(h.scope.Groups) == 0 {
		return false
	}
	if MatchesGroup(h.scope.Groups, name) {
		return true
	}
	t := h.image.Topic(name) // redrives keep their progress under the topic's name
	return wire.IsDeadLetterTopic(name) && t != nil && t.ID == topic
}

func (h *share) noteGroups(co *task.Coro, n int32, found *findings) error {
	req := group.SnapshotRequest{Wanted: h.wantsOffsets, Since: h.scope.Offsets[n], Topics: h.scope.Unknown, NewID: h.token}
	snapshot, err := task.Await(co, func(done func(group.Snapshot, error)) { h.s.Coordinators.Groups.Snapshot(n, req, done) })
	for _, g := range snapshot.Offsets {
		h.parts = append(h.parts, &GroupPart{Header{Topic: g.Topic}, g.Group, g.Offsets})
	}
	found.add(findings{Offsets: map[int32]group.SnapshotMark{n: snapshot.Mark}})
	if snapshot.Whole {
		found.WholeShards = append(found.WholeShards, n)
	}
	return err
}

func (h *share) noteDelays(co *task.Coro, n int32) error {
	h.unreplicated.Add(1)
	snapshot, err := task.Await(co, func(done func(delay.Snapshot, error)) {
		h.s.delays().Snapshot(n, h.token, maxHold, h.topics.Has, h.scope.Routes, done, h.replicated)
	})
	shards := h.image.TopicByID(coord.DelaysTopic)
	lineage := HashOf(fmt.Append(nil, h.s.Node.Cluster(), shards.Created, h.image.ImportEpoch(shards.ID), shards.States[n].LossEpoch))
	for _, t := range snapshot.Targets {
		h.parts = append(h.parts, &PendingPart{
			Topic: t.Target.Topic, Partition: t.Target.Partition, Shard: n,
			Lineage: int64(binary.LittleEndian.Uint64(lineage[:])), Staged: t.Staged, Spans: t.Spans, Releasing: t.Releasing,
		})
		if t.Header != nil && !mem.Mutant("cut ignores releases under way") {
			h.found.Releases = append(h.found.Releases, t.Header)
		}
	}
	h.found.Backlogs = append(h.found.Backlogs, snapshot.Backlogs...)
	h.noteKept(n, snapshot.Kept)
	return err
}

// noteEnds takes the log ends and not the high watermarks, since acks=1 acknowledges the records between them.
func (h *share) noteEnds(co *task.Coro, releases []wire.Batch) error {
	releases = slices.DeleteFunc(releases, func(b wire.Batch) bool { return len(b) < wire.HeaderSize })
	h.addLate(releases)
	for _, p := range h.partitions {
		h.leaveOutOn(p, h.noteEnd(p, p.view()))
	}
	of := func(b wire.Batch) *partition {
		return h.byID[wire.PartitionID{Topic: b.Topic(), Partition: b.Partition()}]
	}
	releases = slices.DeleteFunc(releases, func(b wire.Batch) bool { return of(b) == nil || of(b).failed })
	return task.Each(co, len(releases), releases, func(co *task.Coro, header wire.Batch) error {
		type result struct {
			view *repl.View
			held bool
		}
		p := of(header)
		r, err := task.AwaitWithin(co, maxHold, errNotReady, func(done func(result, error)) {
			p.replica.Holds(header, func(v *repl.View, held bool) { done(result{v, held}, nil) })
		})
		p.at.Released = r.held
		h.leaveOutOn(p, cmp.Or(err, h.noteEnd(p, r.view)))
		return nil
	})
}

func (h *share) noteEnd(p *partition, v *repl.View) error {
	if err := p.check(v); err != nil {
		return err
	}
	p.at.Stable, p.at.End, p.at.Final = v.Stable, v.End, v.Final()
	return nil
}

func (h *share) release(co *task.Coro) error {
	commits := h.eachShard(co, coord.TransactionsTopic, func(co *task.Coro, n int32) error {
		return co.Wait(func(done func(error)) { h.s.Coordinators.Txns.Release(n, h.token, done) })
	})
	releases := h.eachShard(co, coord.DelaysTopic, func(co *task.Coro, n int32) error {
		return co.Wait(func(done func(error)) { h.s.delays().Release(n, h.token, done) })
	})
	if h.heldAt > 0 {
		h.s.paused.Add(int64(min(h.s.Node.Now().Mono-h.heldAt, maxHold)))
	}
	return cmp.Or(commits, releases)
}

func (h *share) finish(co *task.Coro, backlogs []delay.Backlog) (*wire.MirrorCutResponse, error) {
	if err := h.awaitReplication(co); err != nil {
		return nil, err
	}
	for _, b := range backlogs {
		err := h.noteUntaken(co, b)
		if err != nil && h.topics.Len() <= 1 { // the error says more than an unavailable topic
			return nil, busy("a delay topic: %v; see `teralog cluster health` there", err)
		}
		h.leaveOutOn(h.byID[b.Source], err)
	}
	return h.respond()
}

func (h *share) respond() (*wire.MirrorCutResponse, error) {
	for rest := h.partitions; len(rest) > 0; {
		p := &EndsPart{Topic: rest[0].id.Topic}
		for ; len(rest) > 0 && rest[0].id.Topic == p.Topic; rest = rest[1:] {
			p.Ends = append(p.Ends, rest[0].at)
		}
		if h.topics.Has(p.Topic) {
			h.parts = append(h.parts, p)
		}
	}
	var encoded [][]byte
	size := 0
	for _, p := range h.parts {
		b := Encode(p)
		encoded, size = append(encoded, b), size+len(b)+binary.MaxVarintLen32
		if size > maxShareBytes {
			return nil, tooLarge("one broker's share of a cut", maxShareBytes)
		}
	}
	return NewResponse(findings{Unavailable: h.unavailable}, encoded...), nil
}

func (h *share) awaitReplication(co *task.Coro) error {
	deadline, left := h.s.Node.Now().Mono+replicateWait, h.partitions
	for pause := time.Millisecond; h.s.Node.Now().Mono < deadline; pause = task.Backoff(pause, time.Millisecond, 50*time.Millisecond) {
		for ; len(left) > 0; left = left[1:] {
			p, v := left[0], left[0].view()
			h.leaveOutOn(p, p.check(v))
			if !p.failed && v.Committed < p.at.End {
				break
			}
		}
		if len(left) == 0 && h.unreplicated.Load() == 0 {
			return nil
		}
		co.Sleep(pause)
	}
	late := busy("broker %d has records that are not replicated", h.s.Node.ID())
	if h.unreplicated.Load() > 0 {
		return late
	}
	for _, p := range left {
		if v := p.view(); p.check(v) == nil && v.Committed >= p.at.End {
			continue
		}
		h.leaveOutOn(p, late)
	}
	return nil
}
