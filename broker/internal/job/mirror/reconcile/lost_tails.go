package reconcile

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/job/mirror/checkpoint"
	"github.com/teralog/teralog/broker/internal/job/mirror/failures"
	"github.com/teralog/teralog/broker/internal/job/mirror/fetch"
	"github.com/teralog/teralog/broker/internal/job/mirror/host"
	"github.com/teralog/teralog/broker/internal/job/mirror/meta"
	"github.com/teralog/teralog/broker/internal/job/mirror/upstream"
	"github.com/teralog/teralog/broker/internal/job/mirror/verify"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// A lostTail is a copy with records that its source no longer has.
type lostTail struct {
	r      *round
	link   meta.Link
	source wire.TopicMeta
	forks  []verify.Fork

	unflushed bool // a power cut explains the loss, and the copy can give up just those records
	note      meta.LostTail
	cmd       coord.MirrorTopic
}

// followPowerCuts rewinds the copies that have just diverged, if the source has lost only unflushed records.
// It leaves the others to recordFailures, except for those that cannot be compared yet.
func (r *round) followPowerCuts(co *task.Coro) error {
	fresh := func(p wire.MirrorPartition) bool {
		return p.Fatal && failures.Parse(p.Error).Kind == failures.Diverged && r.FailureOf(p.ID) == nil
	}
	links := slices.DeleteFunc(slices.Clone(r.links), func(l meta.Link) bool { return !slices.ContainsFunc(r.progressOf(l.Topic.Name), fresh) })
	var due []*lostTail
	failure := host.Each(co, links, func(co *task.Coro, l meta.Link) error {
		t := &lostTail{r: r, link: l}
		err := t.examine(co)
		if err == nil && t.unflushed {
			err = t.prepare(co)
		}
		if err == nil && t.unflushed {
			due = append(due, t)
		}
		if _, fatal := errors.AsType[host.Fatal](err); fatal || err == nil {
			return nil
		}
		progress := r.progressOf(l.Topic.Name)
		for i := range progress {
			progress[i].Fatal, progress[i].End = false, -1 // the source's group offsets count other records
		}
		r.problem = cmp.Or(r.problem, host.About("topic "+l.Topic.Name, err))
		return nil
	})
	if len(due) == 0 {
		return failure
	}
	return cmp.Or(r.commitRewinds(co, due), host.ErrWait)
}

// RewindDiverged rewinds the copies that have stopped because they diverged, whatever the source has lost.
func RewindDiverged(co *task.Coro, s *host.Host, name string) error {
	image := s.Image()
	rec, exists := meta.Find(image, name)
	switch {
	case !exists:
		return host.UnknownMirror(name)
	case rec.FromKafka():
		return host.Invalid("--rewind needs a Teralog source")
	}
	r := &round{Instance: upstream.NewInstance(s, rec)}
	defer r.Close()
	var due []*lostTail
	err := host.Each(co, meta.LinksOf(image, name), func(co *task.Coro, l meta.Link) error {
		if f := rec.FailureOf(wire.PartitionID{Topic: l.Topic.ID}); f == nil || failures.Parse(f.Reason).Kind != failures.Diverged {
			return nil
		}
		t := &lostTail{r: r, link: l}
		due = append(due, t)
		return host.About("topic "+l.Topic.Name, co.Steps(t.compare, t.spareIntact, t.prepare))
	})
	if err != nil {
		return host.Invalid("%v", err)
	}
	return r.commitRewinds(co, due)
}

func (t *lostTail) compare(co *task.Coro) (err error) {
	t.source, t.forks, err = verify.CopyForks(co, t.r.Instance, t.link)
	return err
}

func (t *lostTail) spareIntact(co *task.Coro) error {
	_, err := t.sourceLosses(co)
	return err
}

func (t *lostTail) id(n int) wire.PartitionID {
	return wire.PartitionID{Topic: t.link.Topic.ID, Partition: int32(n)}
}

// examine sets unflushed.
func (t *lostTail) examine(co *task.Coro) error {
	if err := t.compare(co); err != nil {
		return err
	}
	described, err := t.r.Upstream.Describe(co, t.source)
	if err != nil {
		return err
	}
	losses, err := t.sourceLosses(co)
	if err != nil {
		return err
	}
	if failures.Parse(t.r.status.Cut.Error).Kind == failures.CutUnreported {
		return checkpoint.ErrUnreported
	}
	bounds, lost := flushBoundsOf(described.Settings), false
	if local := t.link.Topic.Config; local.Cleanup.Compacts() { // older records may have replaced others in the copy
		bounds.age = min(bounds.age, local.FlushInterval+checkpoint.FlushSlack)
	}
	for n, f := range t.forks {
		if f.Shared == f.End {
			continue
		}
		if !losses[int32(n)] || f.Shared == 0 { // the latter is how a wiped source looks
			return nil
		}
		var cutTime int64
		if c := meta.CutTopic(&t.r.status.Cut, t.source.Name); c != nil {
			cutTime = c.Time
		}
		if fits, err := bounds.cover(verify.LocalLog(co, t.r.Host, t.id(n)), f.Shared, f.End, cutTime); !fits {
			return err
		}
		lost = true
	}
	emptied, err := t.emptiesReplica(co)
	t.unflushed = lost && !emptied && err == nil
	return err
}

// emptiesReplica reports whether the rewind would empty an in-sync replica because of compaction.
// The source has just failed and may not last until the refill ends, so that is for an operator to decide.
func (t *lostTail) emptiesReplica(co *task.Coro) (emptied bool, err error) {
	r, tails := t.r, map[wire.NodeID][]fetch.Tail{}
	for n, f := range t.forks {
		if state := r.Image().Partition(t.id(n)); state != nil && f.Shared < f.End {
			for _, node := range state.ISR {
				tails[node] = append(tails[node], fetch.Tail{ID: t.id(n), Next: f.Shared})
			}
		}
	}
	err = host.Each(co, slices.Sorted(maps.Keys(tails)), func(co *task.Coro, node wire.NodeID) error {
		var passed bool
		req := checkpoint.CompactedRequest{Address: checkpoint.AddressOf(r.Record), Tails: tails[node]}
		_, err := checkpoint.AskPeer(co, r.Host, node, req, &passed)
		emptied = emptied || passed
		return err
	})
	return emptied, err
}

// sourceLosses returns the partitions in which the source has elected a leader that may lack records.
// It clears the forks that only compaction has put in doubt.
func (t *lostTail) sourceLosses(co *task.Coro) (map[int32]bool, error) {
	losses := map[int32]bool{}
	for req := (wire.ListPartitionsRequest{Topic: t.source.Name}); ; {
		var page wire.ListPartitionsResponse
		if err := t.r.Upstream.Ask(co, &req, &page); err != nil {
			return nil, err
		}
		for _, p := range page.Partitions {
			losses[p.ID.Partition] = p.LossEpoch > 0
			if n := int(p.ID.Partition); n < len(t.forks) && !t.forks[n].Differs && (p.LossEpoch == 0 || p.LossOffset >= t.forks[n].End) {
				t.forks[n].Shared = t.forks[n].End // compaction hides no loss
			}
		}
		if page.Next == (wire.PartitionID{}) {
			return losses, nil
		}
		req.From = page.Next
	}
}

// prepare sets note and cmd.
func (t *lostTail) prepare(co *task.Coro) error {
	r, compacts := t.r, t.link.Topic.Config.Cleanup.Compacts()
	offsets := slices.Repeat([]wire.Offset{-1}, len(t.forks))
	for n, f := range t.forks {
		if f.Shared == f.End {
			continue
		}
		offsets[n] = f.Shared
		// After a larger loss, transactions may end differently and tombstones may be gone.
		if archived, _ := tier.Archived(r.Image(), t.id(n)); !t.unflushed && (compacts || archived > f.Shared) {
			offsets[n] = 0
		}
		if compacts { // the new copy may lack records that later ones have replaced
			f.Shared = offsets[n]
		}
		t.note.Ranges = append(t.note.Ranges, meta.LostRange{Partition: int32(n), From: offsets[n], To: f.End, Shared: f.Shared})
	}
	starts, err := r.Upstream.Offsets(co, []wire.TopicMeta{t.source}, wire.Earliest, false)
	if err == nil && compacts {
		err = r.hold(co, t.source.ID, []wire.Offset{0})
	}
	if err != nil {
		return err
	}
	if t.cmd, err = r.rewindWithStore(co, t.link.Topic.ID, offsets, false); err != nil {
		return err
	}
	l, linked := meta.FindLink(r.Image(), t.source.Name)
	if !linked {
		return wire.CodeUnknownTopic
	}
	l.Starts = starts[t.source.ID] // for a log that restarts empty
	t.cmd.If = append(t.cmd.If, l.Update())
	return nil
}

// commitRewinds gives the record a new version with each, which separates the earlier cuts from the later.
func (r *round) commitRewinds(co *task.Coro, tails []*lostTail) error {
	record := r.Record.Op()
	for _, t := range tails {
		if len(t.note.Ranges) == 0 {
			continue
		}
		t.note.Version, t.note.Time = record.Expect, r.Now().Wall
		t.cmd.If, t.cmd.Link = append(t.cmd.If, record), t.note.Op(t.cmd.ID)
		if err := r.Commit(co, r.Submit, t.cmd); err != nil {
			return err
		}
		for _, lost := range t.note.Ranges {
			r.Rewound(r.Name, t.source.Name, lost.Partition, lost.From, lost.To)
		}
		if err := co.Wait(r.Barrier); err != nil {
			return err
		}
		stored, _ := r.Image().Get(t.cmd.Link.Table, t.cmd.Link.Key) // in the same entry as the record
		record.Expect = cmp.Or(stored.Version, record.Expect)
	}
	return nil
}

// flushBounds say how much of a partition a power cut can take. The zero value is nothing.
type flushBounds struct {
	bytes int64
	age   time.Duration
}

// flushBoundsOf takes a source topic's settings.
func flushBoundsOf(settings []wire.Setting) (b flushBounds) {
	for _, s := range settings {
		switch {
		case s.Key == "flush" && s.Value == "sync":
			return flushBounds{}
		case s.Key == "flush.bytes":
			size, _ := units.ParseSize(s.Value)
			b.bytes = 2 * size // as much again arrives during the flush
		case s.Key == "flush.interval":
			interval, _ := units.ParseDuration(s.Value)
			b.age = interval + checkpoint.FlushSlack
		}
	}
	return b
}

func (b flushBounds) allow(t tailSummary) bool {
	return !t.flushed && t.bytes <= b.bytes && t.lastSeen-t.first <= b.age.Milliseconds()
}

// cover reports whether a power cut can have taken the batches in [from, to). The copy's last cut shows
// for how long the source ran with them, unless that is much older than they are.
func (b flushBounds) cover(log verify.Log, from, to wire.Offset, cutTime int64) (bool, error) {
	tail := tailSummary{lastSeen: cutTime}
	err := log.Scan(from, to, func(batch wire.Batch) bool {
		tail.add(batch)
		return b.allow(tail)
	})
	return err == nil && b.allow(tail) && cutTime >= tail.first-checkpoint.FlushSlack.Milliseconds(), err
}

// A tailSummary describes the batches that a source has lost. Times are the source's, in Unix milliseconds.
type tailSummary struct {
	bytes    int64
	first    int64 // append time
	lastSeen int64 // when the source is last known to have run with them
	flushed  bool  // one is of a kind that is flushed before a mirror can read it
}

func (t *tailSummary) add(b wire.Batch) {
	producer, _, _ := b.Producer()
	t.flushed = t.flushed || b.Control() || producer == wire.ReleaseProducer
	t.bytes += int64(len(b))
	t.first, t.lastSeen = cmp.Or(t.first, b.AppendTime()), max(t.lastSeen, b.AppendTime())
}
