package storage

import (
	"fmt"
	"math"
	"slices"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/internal/statefile"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// ErrMisaligned says that fetched batches do not continue the log.
var ErrMisaligned = fmt.Errorf("%w: batches do not continue the log", wire.ErrCorrupt)

// AppendReplicated verifies and appends the batches in data, which came from the
// leader of epoch leader, and updates the producer state. After an error that
// wraps wire.ErrCorrupt nothing was appended; otherwise it is like Append.
func (l *Log) AppendReplicated(data []byte, leader wire.Epoch) (Appended, error) {
	bs := make([]wire.Batch, 0, 16)
	at, epoch := l.tail.End(), epochAt(l.epochs.list, l.tail.End()-1)
	for b, err := range wire.Batches(data) {
		if err == nil {
			err = b.Verify()
		}
		if err != nil {
			return Appended{}, fmt.Errorf("offset %d: %w", at, err)
		}
		if b.Count() == 0 && b.BaseOffset() < at && at < b.NextOffset() {
			b = b.ClipEmpty(at, b.NextOffset()) // the leader has compacted records that this log has
		}
		id := wire.PartitionID{Topic: b.Topic(), Partition: b.Partition()}
		if id != l.home.id || b.BaseOffset() != at || b.LeaderEpoch() < epoch || b.LeaderEpoch() > leader {
			return Appended{}, fmt.Errorf("%w: got partition %v, offset %d, epoch %d at offset %d, epoch %d",
				ErrMisaligned, id, b.BaseOffset(), b.LeaderEpoch(), at, epoch)
		}
		bs, at, epoch = append(bs, b), b.NextOffset(), b.LeaderEpoch()
	}
	if len(bs) == 0 {
		return Appended{}, ErrMisaligned
	}
	a, err := l.append(bs, bs[0].AppendTime())
	if err == nil && l.journaled {
		l.active.keepCopy(bs, a, l.tail.Size(), true)
	}
	if mem.Mutant("producer state lost on a follower") {
		l.producers.Replace(producer.New(l.o.producerLimits()))
	}
	return a, err
}

// replicaState is what a Log keeps for replication.
type replicaState struct {
	on             bool // else the whole log counts as committed
	highWatermark  wire.Offset
	trusted        bool // when it was opened
	markedSync     bool // likewise
	markedBackfill bool // likewise
}

// SetHighWatermark gives the value that the next recovery point records. The
// owner calls it; RecoveryReport.Committed returns it after a restart.
func (l *Log) SetHighWatermark(at wire.Offset) {
	l.dirty = l.dirty || at != l.committed()
	l.replica.on, l.replica.highWatermark = true, at
}

func (l *Log) committed() wire.Offset {
	if l.replica.on {
		return min(l.replica.highWatermark, l.tail.End())
	}
	return l.tail.End()
}

// staleSnapshots returns the producer snapshots that may go. The newest two
// stay, and so does the newest that no truncation removes.
func (l *Log) staleSnapshots() []wire.Offset {
	committed, _ := slices.BinarySearch(l.snapshots, l.committed()+1)
	return slices.Clone(l.snapshots[:max(min(len(l.snapshots)-2, committed-1), 0)])
}

// Discard gives up a Checkpoint that has not run; the next one does its work.
// The log's owner calls it.
func (c *Checkpoint) Discard() {
	c.log.flush.again.Store(true)
	c.log.home.newNames = c.log.home.newNames || c.syncNames
}

// CheckpointedBase returns the base of the segment that holds the saved recovery
// point; earlier segments can be swapped. The owner calls it.
func (l *Log) CheckpointedBase() wire.Offset { return l.point.SegmentBase }

// FirstBase returns where the oldest segment begins, at most Start.
func (v *View) FirstBase() wire.Offset {
	s, _ := v.picture(0)
	return min(s.base, v.start)
}

// startBase returns where the segment that holds Start begins. Once that start is saved,
// recovery deletes the earlier segments and cannot replay their batches.
func (v *View) startBase() wire.Offset {
	s, _ := v.picture(v.holds(v.start))
	return min(s.base, v.start)
}

// IntactEnd returns End, less any damaged or missing records right before it.
func (v *View) IntactEnd() wire.Offset {
	if bad, _ := v.home.damage.ahead(v.End()-1, v.End()); bad != nil {
		return bad.From
	}
	return v.End()
}

// ProducersBefore returns a snapshot for a log that begins at the batch boundary
// at, which is at most Start; nil if no producer is known there. Replaying the
// log from there gives the current state. It has no transactions: those that
// began earlier have ended, and replay finds their remaining batches. The owner
// calls it.
func (l *Log) ProducersBefore(at wire.Offset) []byte {
	state := l.producers.Before(at)
	if state.InheritMarkers(l.producers); !state.Empty() {
		return state.Encode(l.home.id, at)
	}
	return nil
}

// TruncateLog durably removes the records from to on, and lowers the saved
// recovery point first if necessary. Afterwards the whole log is flushed and
// continues in a new file, so a sendfile of removed bytes never delivers new ones.
//
// The caller owns l. No Flush or Checkpoint may run, and no earlier Checkpoint
// may be saved later. After a Shortage nothing has changed; after any other error
// but ErrInterrupted the directory must fail.
func (d *Dir) TruncateLog(l *Log, to wire.Offset) error {
	if to < l.start || to > l.tail.End() {
		return wire.Errorf(wire.CodeOutOfRange, "truncate to %d outside %d to %d", to, l.start, l.tail.End())
	}
	if err := l.home.release(allSegments); err != nil {
		return err
	}
	cut, history := l.intactBefore(to), l.epochs.list
	point, err := l.pointAt(cut)
	if err != nil {
		return err
	}
	if cut == to && point.Offset < l.start {
		return d.RestartLog(l, 0, nil) // the start lies in a batch that goes
	}
	rewound := l.rewindProducers(point.Offset)
	if err := d.prepareCut(l, point, rewound, cut < to); err != nil {
		return err
	}
	err = d.withReserve(func() error { return l.cut(cut, false) })
	if err == nil {
		err = l.restoreProducers(l.firstBase())
		if l.producers.KeepRewound(rewound) {
			l.unsnapped = l.o.SnapshotBytes // the next checkpoint saves them
		}
	}
	if err == nil && cut < to {
		l.epochs.list, l.epochs.dirty = history, true
		l.epochs.truncate(to)
		err = d.SkipLog(l, to, l.epochs.last())
	} else if err == nil {
		err = l.continueAt(l.tail.End())
	}
	return l.breakOn(err, "truncate to", to)
}

// intactBefore returns to, or the start of the damage that reaches it.
func (l *Log) intactBefore(to wire.Offset) wire.Offset {
	if r, err := l.View().Find(to-1, to, 1); err == nil && r.Len > 0 { // records damaged headers
		r.Done()
	}
	if bad, _ := l.home.damage.ahead(to-1, to); bad != nil {
		return bad.From
	}
	return to
}

// pointAt returns the recovery point of the log cut at to, without index entries.
func (l *Log) pointAt(to wire.Offset) (Point, error) {
	p := Point{ID: l.home.id, Offset: to, SegmentBase: to, GreatestTime: math.MinInt64, AppendTime: math.MinInt64}
	v := l.View()
	if s, x := v.picture(v.holds(to)); s.base < to {
		t, err := s.until(x, to)
		if err != nil {
			return p, err
		}
		p.Offset, p.SegmentBase, p.Position, p.GreatestTime, p.AppendTime = t.End(), s.base, t.Size(), t.MaxTime(), t.MaxAppend()
	}
	return p, nil
}

// prepareCut makes durable what recovery needs if the power fails during a cut at p.
func (d *Dir) prepareCut(l *Log, p Point, rewound producer.Rewind, losesRecords bool) error {
	if losesRecords {
		if err := d.withReserve(func() error { return l.home.setMarker(distrustName, true) }); err != nil {
			return err
		}
	}
	// The cut rebuilds the producer state without the trimmed segments. If a crash undid the
	// trim, their aborted records would count as committed.
	if l.View().startBase() > l.durableStart && !l.producers.Empty() {
		err := d.withReserve(func() error { return d.savePoint(l) })
		l.dirty = true // the caller has yet to get a point with this start
		if err != nil {
			return err
		}
	}
	if err := d.withReserve(func() error { return l.ensureSnapshot(p.Offset) }); err != nil {
		return err
	}
	if err := d.withReserve(func() error { return l.saveRewound(rewound, p.Offset) }); err != nil {
		return err
	}
	d.mu.Lock()
	saved := d.points[p.ID]
	d.mu.Unlock()
	switch {
	case saved.Offset > p.Offset:
		p.Start, p.Committed = min(saved.Start, p.Offset), min(saved.Committed, p.Offset)
	case saved.Snapshot < 0 && !rewound.Empty(): // recovery would ignore the snapshots
		p = Point(saved)
		p.Snapshot = min(l.firstBase(), p.Offset) // retention may have passed the saved point
	default:
		return d.saveStalePoints()
	}
	l.point, l.dirty = p, true // even a failed save may have lowered the point
	return d.SavePoints([]Point{p})
}

// ensureSnapshot makes sure that the producer state at to can be rebuilt. It
// lists the snapshots again, because a voided Checkpoint may have written one.
func (l *Log) ensureSnapshot(to wire.Offset) error {
	h := l.home
	es, err := h.fs.ReadDir(h.path)
	if err != nil {
		return err
	}
	l.snapshots = nil
	l.flush.removed.Store(0)
	for _, e := range es {
		if at, ok := parseName(e, snapshotSuffix); ok {
			l.snapshots = append(l.snapshots, at)
		}
	}
	first := l.View().startBase()
	i, _ := slices.BinarySearch(l.snapshots, first)
	if first == 0 || i < len(l.snapshots) && l.snapshots[i] <= to {
		return nil
	}
	// Retention has removed the batches after the last usable snapshot.
	state := l.producers.Before(first).Encode(h.id, first)
	if err := writeState(statefile.SnapshotFile, h.fs, segmentName(h.path, first, snapshotSuffix), state); err != nil {
		return err
	}
	l.snapshots = slices.Insert(l.snapshots, i, first)
	return nil
}

// continueAt starts a new file at offset at, which is at least the log end, and
// flushes the log.
func (l *Log) continueAt(at wire.Offset) error {
	wasEmpty := l.tail.Size() == 0
	err := l.Roll()
	switch {
	case err != nil:
	case at > l.active.base:
		err = l.moveActive(at)
	case wasEmpty:
		err = l.renewActive()
	}
	if err != nil {
		return err
	}
	l.dirty = true
	l.resum()
	_, err = l.Flush()
	return err
}

// moveActive replaces the empty active segment by one at a later offset.
func (l *Log) moveActive(at wire.Offset) error {
	if err := l.home.unmarkAbove(l.active.base - 1); err != nil {
		return err
	}
	if err := l.active.unlink(); err != nil {
		return err
	}
	return l.begin(at)
}

// renewActive gives the empty active segment a new file. Its name never vanishes,
// because recovery would take that for a loss.
func (l *Log) renewActive() error {
	h, name := l.home, l.active.name(logSuffix)
	if err := writeSynced(h.fs, name+tempSuffix, vfs.Create, nil); err != nil {
		return err
	}
	if err := l.active.removeIndexes(); err != nil {
		return err
	}
	h.files.forget(l.active)
	if err := h.fs.Remove(l.active.name(keysSuffix)); err != nil && !notExist(err) {
		return err
	}
	if err := h.fs.Rename(name+tempSuffix, name); err != nil {
		return err
	}
	f, err := h.fs.Open(name, vfs.ReadWrite)
	if err == nil {
		l.writeTo(newSegment(h, l.active.base), f, 0)
	}
	return err
}

// SkipLog moves the log end to offset to and marks the skipped records, of leader
// epoch e, as damaged. A follower passes records that no replica has this way.
// The conditions are those of TruncateLog.
func (d *Dir) SkipLog(l *Log, to wire.Offset, e wire.Epoch) error {
	if e != l.epochs.last() {
		l.epochs.note(e, l.tail.End())
	}
	l.epochs.dirty = true
	l.home.damage.add(l.tail.End(), to)
	err := l.continueAt(to)
	if err == nil { // above the recovery point a gap would count as a torn tail
		err = d.withReserve(func() error { return d.savePoint(l) })
	}
	return l.breakOn(err, "skip to", to)
}

// savePoint writes a recovery point at the log end.
func (d *Dir) savePoint(l *Log) error {
	p, err := l.checkpoint(true).Run()
	if err == nil {
		err = d.SavePoints([]Point{p})
	}
	if err == nil {
		l.Checkpointed(p)
	}
	return err
}

// breakOn marks the log as broken if a change failed halfway.
func (l *Log) breakOn(err error, what string, at wire.Offset) error {
	if err != nil {
		l.broken = fmt.Errorf("%s: %w: %s offset %d: %w", l.home.path, breakage(err), what, at, err)
	}
	return l.broken
}
