package storage

import (
	"errors"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Truncate removes every batch that holds an offset at or behind to, which lies
// between start and end. It is durable when Truncate returns; after an error
// the data directory must fail. The recovery point on disk must be at or below
// to already, and no Checkpoint may be under way.
func (l *Log) Truncate(to wire.Offset) error {
	if to < l.start || to > l.tail.End() {
		return wire.Errorf(wire.CodeOutOfRange, "truncate to %d outside %d to %d", to, l.start, l.tail.End())
	}
	if err := l.home.release(allSegments); err != nil {
		return fmt.Errorf("truncate to offset %d: %w", to, err)
	}
	if err := l.cut(to, false); err != nil {
		return fmt.Errorf("truncate to offset %d: %w", to, err)
	}
	if err := l.restoreProducers(l.firstBase()); err != nil {
		return fmt.Errorf("truncate to offset %d: %w", to, err)
	}
	return nil
}

// PointBelow returns a recovery point at or below to, which lies between start
// and end: the newest one, or the beginning of the segment that holds to. It is
// to be saved before a truncation to an offset below the newest one.
func (l *Log) PointBelow(to wire.Offset) Point {
	if l.point.Offset <= to {
		return l.point
	}
	base := l.active.base
	for i := len(l.sealed) - 1; base > to && i >= 0; i-- {
		base = l.sealed[i].base
	}
	base = min(base, to) // below it files may be missing
	return Point{ID: l.home.id, Start: min(l.start, base), Offset: base, SegmentBase: base, Committed: base,
		GreatestTime: math.MinInt64, AppendTime: math.MinInt64, Snapshot: -1}
}

// Reset drops every batch and makes the log begin at offset to, which need not
// lie in it. It is durable when Reset returns; what a crash before that leaves
// is to be reset again. After an error other than a full disk the data directory
// must fail. ResetPoint(to) is the recovery point that has to be saved before.
func (l *Log) Reset(to wire.Offset) error {
	if err := l.home.release(allSegments); err != nil {
		return fmt.Errorf("reset to offset %d: %w", to, err)
	}
	if err := l.limitCleaned(0); err != nil {
		return fmt.Errorf("reset to offset %d: %w", to, err)
	}
	l.flush.cuts.Add(1)
	if err := l.home.unmarkAbove(0); err != nil {
		return fmt.Errorf("reset to offset %d: %w", to, err)
	}
	for _, s := range slices.Concat(l.doomed, l.sealed, []*segment{l.active}) {
		if err := s.unlink(); err != nil {
			return fmt.Errorf("reset to offset %d: %w", to, err)
		}
	}
	l.sealed, l.doomed, l.snapshots = nil, nil, nil
	l.producers.Replace(producer.New(l.o.producerLimits()))
	l.home.damage.drop(0)
	l.epochs.truncate(0)
	if err := l.begin(to); err != nil {
		return fmt.Errorf("reset to offset %d: %w", to, noRoom(err))
	}
	if err := syncDir(l.home.fs, l.home.path); err != nil {
		return fmt.Errorf("reset to offset %d: %w", to, err)
	}
	l.active.named.Store(true)
	l.flush.flushed.Store(int64(to))
	l.start, l.dirty, l.unsnapped = to, true, 0
	l.resum()
	if !l.epochs.dirty {
		return nil
	}
	return l.epochs.save()
}

// ResetPoint returns the recovery point of an empty log that begins at to.
func (l *Log) ResetPoint(to wire.Offset) Point {
	return Point{ID: l.home.id, Start: to, Offset: to, SegmentBase: to, Committed: to,
		GreatestTime: math.MinInt64, AppendTime: math.MinInt64, Snapshot: -1}
}

// firstBase returns the base of the oldest segment.
func (l *Log) firstBase() wire.Offset {
	if len(l.sealed) > 0 {
		return l.sealed[0].base
	}
	return l.active.base
}

// cut is Truncate but for the producers. With ours, an epoch that begins at the
// cut stays: it is not another leader's history that goes. Later segments go first, the last one
// before all others, so that what stands is a log at every moment.
func (l *Log) cut(to wire.Offset, ours bool) error {
	if err := l.limitCleaned(to); err != nil {
		return err
	}
	if !ours { // no view has shown an append that is undone
		l.flush.cuts.Add(1)
	}
	l.flush.flushed.Store(min(l.flush.flushed.Load(), int64(to)))
	l.dirty = true
	if err := l.home.unmarkAbove(to); err != nil {
		return err
	}
	if err := l.cutSegments(to); err != nil {
		return err
	}
	// A cut inside a batch ends the log below to.
	l.flush.flushed.Store(min(l.flush.flushed.Load(), int64(l.tail.End())))
	if err := l.limitCleaned(l.tail.End()); err != nil {
		return err
	}
	l.home.damage.drop(l.tail.End())
	if ours {
		l.epochs.truncate(l.tail.End() + 1)
	} else {
		l.epochs.truncate(l.tail.End())
	}
	if err := l.dropSnapshots(l.tail.End()); err != nil {
		return err
	}
	if err := syncDir(l.home.fs, l.home.path); err != nil {
		return err
	}
	l.resum()
	// The file has no epoch of an undone append, and a Checkpoint may be writing it now.
	if ours || !l.epochs.dirty {
		return nil
	}
	return l.epochs.save()
}

// cutSegments removes the segments that begin above to, and shortens the last that remains.
func (l *Log) cutSegments(to wire.Offset) error {
	if to >= l.tail.End() {
		return l.shortenFile()
	}
	last, entries := l.active, &l.tail
	for n := len(l.sealed) - 1; n >= 0 && to < last.base; n-- {
		last, entries = l.sealed[n], &l.sealed[n].final
	}
	var kept index.Index
	if last.base <= to { // while it still has its index files
		var err error
		if kept, err = last.until(entries, to); err != nil {
			return err
		}
	}
	for to < l.active.base {
		n := len(l.sealed) - 1
		if n >= 0 { // recovery takes a log that ends in a sealed segment for one that has lost a file
			if err := l.sealed[n].removeIndexes(); err != nil {
				return err
			}
			if err := syncDir(l.home.fs, l.home.path); err != nil {
				return err
			}
		}
		if err := l.active.unlink(); err != nil {
			return err
		}
		if n < 0 { // the files before it are missing
			return l.begin(to)
		}
		// If a power loss kept the next step and undid this one, recovery would find a gap.
		// After a shortage, a repeated cut must come here again.
		if err := syncDir(l.home.fs, l.home.path); err != nil {
			return err
		}
		l.active, l.tail, l.sealed = l.sealed[n], l.sealed[n].final, l.sealed[:n:n]
	}
	return l.cutActive(kept)
}

// cutActive shortens the last segment to t. It gets a new segment value and new
// index files, since old views and their maps go on with the old ones.
func (l *Log) cutActive(t index.Index) error {
	old := l.active
	f, err := l.home.fs.Open(old.name(logSuffix), vfs.ReadWrite)
	if err != nil {
		return err
	}
	if err := old.removeIndexes(); err != nil {
		f.Close()
		return err
	}
	old.shortened.Store(true)
	l.home.files.forget(old)
	s := newSegment(l.home, old.base)
	s.verified.Reset(t.Size())
	s.evicted.Skip(min(old.evicted.Pos(), t.Size()))
	l.home.files.pin(s, f)
	l.active, l.file, l.tail = s, f, t
	l.space.Reset(0)
	l.oversized = true
	return l.shortenFile()
}

// shortenFile completes cutActive. It can be repeated after a full disk.
func (l *Log) shortenFile() error {
	if !l.oversized {
		return nil
	}
	if err := l.file.Truncate(l.tail.Size()); err != nil {
		return err
	}
	l.oversized = false
	return l.home.syncs.file(l.file)
}

// until returns the picture of s up to the last batch boundary at or before to,
// all entries in the heap.
func (s *segment) until(x *index.Index, to wire.Offset) (index.Index, error) {
	f, err := s.home.files.take(s)
	if err != nil {
		return index.Index{}, err
	}
	defer s.done()
	if to == s.base || x.Size() == 0 {
		return index.New(s.base), nil
	}
	t, err := s.prefix(x, clamp(int64(to-s.base-1)))
	if err != nil {
		return index.Index{}, err
	}
	w := newWalker(f, s.home.id, t.Size(), t.End(), x.Size(), int(s.home.every)+wire.HeaderSize)
	defer w.close()
	for w.pos < x.Size() && w.next < to { // what stands behind may be damaged: it goes
		b, err := w.header()
		if from := w.next; errors.Is(err, wire.ErrCorrupt) && w.resync(to) {
			s.home.damage.add(from, w.next)
			t.SkipTo(w.pos, w.next)
			continue
		}
		if err != nil {
			return index.Index{}, err
		}
		if b.NextOffset() > to {
			break
		}
		t.Add(s.base, b, s.home.every)
		w.skip(b)
	}
	return t, nil
}

// prefix is x.Prefix, after rebuilding the index if its files are unusable.
func (s *segment) prefix(x *index.Index, rel uint32) (index.Index, error) {
	all, err := s.entries(x)
	if err == nil {
		if t, ok := x.Prefix(&all, s.base, rel); ok {
			return t, nil
		}
	}
	if err := s.rebuild(x); err != nil {
		return index.Index{}, err
	}
	if all, err = s.entries(x); err != nil {
		return index.Index{}, err
	}
	t, _ := x.Prefix(&all, s.base, rel)
	return t, nil
}

// dropSnapshots removes producer snapshots of offsets behind end. Had one come
// back after other batches took those offsets, it would be believed.
func (l *Log) dropSnapshots(end wire.Offset) error {
	for n := len(l.snapshots); n > 0 && l.snapshots[n-1] > end; n-- {
		err := l.home.fs.Remove(segmentName(l.home.path, l.snapshots[n-1], snapshotSuffix))
		if err != nil && !notExist(err) {
			return err
		}
		l.snapshots = l.snapshots[:n-1]
	}
	return nil
}

// Trim makes before the first offset that may be read; the caller guarantees
// that it is committed. Whole segments below go with the next Reclaim. Before
// start it changes nothing, behind the end it is OUT_OF_RANGE.
func (l *Log) Trim(before wire.Offset) error {
	if before > l.tail.End() {
		return wire.Errorf(wire.CodeOutOfRange, "trim to %d is past the log end %d", before, l.tail.End())
	}
	if before <= l.start {
		return nil
	}
	l.start, l.dirty = before, true
	if !l.doom() {
		l.publish()
	}
	return nil
}

// doom gives up the segments that lie wholly below the start, as far as they
// are durable. Were one given up before, later flushes would pass it by, and if
// the power went before the new start stood in recovery-points, the log would
// end in that segment's hole.
func (l *Log) doom() bool {
	n := 0
	for n < len(l.sealed) && l.sealed[n].final.End() <= l.start && l.sealed[n].synced.Load() {
		n++
	}
	if n == 0 {
		return false
	}
	l.doomed = append(l.doomed, l.sealed[:n]...)
	l.sealed = slices.Clone(l.sealed[n:])
	l.resum()
	return true
}

// Reclaim unlinks the segments that lie wholly below the start recovery-points
// names, and returns how many. Those that a trim or retention gave up since
// then wait: were they gone first, a power cut would leave a log without its
// beginning.
func (l *Log) Reclaim() (n int, err error) { return l.TakeDoomed(math.MaxInt64).Unlink() }

// A Doomed holds segments that nothing needs any more.
type Doomed []*segment

// TakeDoomed takes from the log what Reclaim would unlink, so that another
// goroutine can, before the log is closed: the oldest segments of about most
// bytes, inclusive, or a larger one alone.
func (l *Log) TakeDoomed(most int64) Doomed {
	l.doom()
	// Recovery needs the segment of the saved point, even if all its records are trimmed.
	bound := min(l.durableStart, l.point.SegmentBase)
	n := 0
	for n < len(l.doomed) && (n == 0 || most >= l.doomed[n].final.Size()) && l.doomed[n].final.End() <= bound {
		most -= l.doomed[n].final.Size()
		n++
	}
	taken := Doomed(l.doomed[:n:n])
	l.doomed = l.doomed[n:]
	return taken
}

// Leave closes the files, and leaves their removal to the next start.
func (d Doomed) Leave() {
	for _, s := range d {
		s.closeIndexes()
		s.home.files.forget(s)
	}
}

// Prepare makes the writes that must precede Unlink. After an error it may be called again.
func (d Doomed) Prepare() error {
	if len(d) == 0 {
		return nil
	}
	last := d[len(d)-1]
	if err := last.home.release(last.base + 1); err != nil {
		return err
	}
	if last.home.id.Topic == wire.MetadataTopic {
		return nil
	}
	return saveLogStart(last.home.fs, last.home.path, last.final.End())
}

// Unlink is Prepare and then Remove. What an error leaves goes at the next start.
func (d Doomed) Unlink() (n int, err error) {
	if err := d.Prepare(); err != nil {
		d.Leave()
		return 0, err
	}
	return d.Remove()
}

// Remove follows Prepare. It removes the files, and returns how many segments are gone.
func (d Doomed) Remove() (n int, err error) {
	for _, s := range d {
		if err := s.unlink(); err != nil {
			return n, fmt.Errorf("reclaim %s: %w", path.Base(s.name(logSuffix)), err)
		}
		n++
	}
	return n, nil
}
