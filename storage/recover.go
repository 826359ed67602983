package storage

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/internal/index"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// An openState is what the data directory knows of a log that is to be opened.
type openState struct {
	Point      *Point    // its entry in recovery-points; nil: none
	Clean      *CleanEnd // where it ended; nil unless the last stop was clean
	Warm       bool      // the machine has run since: its cache may show what the disk has not
	Reopened   bool      // this process had it open, and may have left names unsynced
	Alive      int64     // the newest append time in the data directory, ms; 0: not known
	Quarantine string    // folder for cut bytes
	Files      *openFiles
	Fence      uint64 // the round of the fence that the running journal has set for it; 0: none

	Replica     bool                     // a cut is recorded for the decision on trust
	Untrimmed   bool                     // it has never saved a recovery point, which precedes any deletion
	WithReserve func(func() error) error // retries on a full disk; set with Replica

	// CacheLost says that any part of what was not synced may be missing. A sealed segment then
	// proves no later one, and a later one no complete earlier one. Only a replica in sync mode
	// is trusted then, and its newestMarker reveals a lost segment.
	CacheLost bool
}

// A recovery opens one log: steps 3 to 7 of doc.go.
type recovery struct {
	log    *Log
	in     openState
	point  Point
	has    map[string]int64 // sizes of the files in the directory
	found  []foundLog       // .log files not taken over yet, ascending
	fences []uint64         // the rounds of those in the directory
	due    wire.Offset      // the offset that comes next
	last   wire.Epoch       // of the newest batch scanned
	cut    bool             // bytes of the active file were cut
	names  bool             // names in the directory may not be durable

	indexGrew    bool        // entries below the recovery point were made from the batches
	deletedBelow wire.Offset // from the log-start file
}

// A foundLog is one .log file on disk.
type foundLog struct {
	base wire.Offset
	size int64
}

// openLog opens the log in path. It leaves a state from which opening gives the
// same log again, wherever it is interrupted. An error that wraps ErrSync, or
// that the disk returned, ends the data directory.
func openLog(fs vfs.FS, path, topic string, id wire.PartitionID, o Options, in openState, now mem.Now) (*Log, error) {
	r := &recovery{log: newLog(fs, path, topic, id, o, in.Files), in: in, names: in.Reopened, last: wire.NoEpoch, has: map[string]int64{}}
	if err := r.run(now); err != nil {
		r.log.release()
		return nil, fmt.Errorf("recover %s: %w", path, err)
	}
	return r.log, nil
}

func (r *recovery) run(now mem.Now) error {
	for _, step := range [...]func() error{
		r.list, r.removeForeignFences, r.checkLastSegment, r.loadLogStart, r.choosePoint, r.updateLogStart, r.loadEpochs, r.dropBelowStart,
		r.adopt, r.scan, r.settle, r.checkNewest, r.finishEpochs, r.finishProducers, r.loadCleaned, r.makeDurable,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	for _, s := range append(slices.Clone(r.log.sealed), r.log.active) {
		s.aged = now.Wall
	}
	r.log.looked = mem.Now{Mono: now.Mono, Wall: max(r.in.Alive, r.log.newest)}
	r.finish()
	return nil
}

// list reads the directory. Temporaries and index files without a log go.
func (r *recovery) list() error {
	h := r.log.home
	es, err := h.finishSwaps()
	if err != nil {
		return err
	}
	if err := removeTemps(h.fs, h.path, es); err != nil {
		return err
	}
	h.newest.load(es)
	r.log.superseded.load(es)
	h.supersededEnd.Store(int64(r.log.superseded.end))
	for _, e := range es {
		r.has[e.Name] = e.Size
		if base, ok := parseName(e, logSuffix); ok {
			r.found = append(r.found, foundLog{base, e.Size})
		} else if at, ok := parseName(e, snapshotSuffix); ok {
			r.log.snapshots = append(r.log.snapshots, at)
		} else if round, ok := parseFence(e.Name); ok {
			r.fences = append(r.fences, round)
		}
	}
	for _, e := range es {
		for _, suffix := range []string{offsetSuffix, timeSuffix, keysSuffix} {
			base, ok := parseName(e, suffix)
			if _, hasLog := r.has[strings.TrimSuffix(e.Name, suffix)+logSuffix]; ok && !hasLog {
				if err := h.fs.Remove(segmentName(h.path, base, suffix)); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// parseName returns the offset that names the file e.
func parseName(e vfs.Entry, suffix string) (wire.Offset, bool) {
	digits, ok := strings.CutSuffix(e.Name, suffix)
	if e.Dir || !ok || len(digits) != 20 || strings.Trim(digits, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.ParseInt(digits, 10, 64)
	return wire.Offset(n), err == nil
}

// choosePoint decides from where on bytes must be scanned. Without a recovery
// point that is the beginning. A clean stop vouches for all, if the last batch
// is the one it names; else it vouches for nothing, and yet nothing is cut.
func (r *recovery) choosePoint() error {
	switch {
	case r.in.Clean != nil:
		r.point = r.in.Clean.Point
		r.log.report.Clean = true
	case r.in.Point != nil:
		r.point = *r.in.Point
	default:
		r.point = Point{ID: r.log.home.id, GreatestTime: math.MinInt64, AppendTime: math.MinInt64}
		// A repair needs the leader epochs. Without them, the scan cuts at the gap.
		if _, hasEpochs := r.has[epochsName]; len(r.found) > 0 && (hasEpochs || !r.in.Untrimmed || r.deletedBelow > 0) {
			at := r.found[0].base
			r.point.Start, r.point.Offset, r.point.SegmentBase, r.point.Snapshot = at, at, at, at
		}
		if r.in.Replica { // other missing segments are damage
			r.point.Start = min(r.point.Start, r.deletedBelow)
		}
	}
	r.log.start, r.log.durableStart = r.point.Start, r.point.Start
	r.log.newest = r.point.AppendTime
	return nil
}

func (r *recovery) loadEpochs() error {
	err := r.log.epochs.load()
	if errors.Is(err, wire.ErrCorrupt) {
		r.log.report.Rebuilt = append(r.log.report.Rebuilt, epochsName)
		r.log.epochs.dirty = true
		return nil
	}
	r.dropUnconfirmedEpoch()
	return err
}

// dropUnconfirmedEpoch forgets the newest epoch if it starts in a missing segment and
// there is no recovery point. It may have written nothing, and older batches may have
// been fetched since the file was saved. The scan or a repair restores a real one.
func (r *recovery) dropUnconfirmedEpoch() {
	h := &r.log.epochs
	if !r.in.Replica || r.in.Point != nil || r.in.Clean != nil || len(h.list) < 2 {
		return
	}
	if at := h.list[len(h.list)-1].start; r.log.start <= at && at < r.point.SegmentBase {
		i := slices.IndexFunc(h.list, func(e epochStart) bool { return e.start == at })
		h.list, h.dirty = h.list[:max(i, 1)], true
	}
}

// dropBelowStart finishes what a Reclaim began.
func (r *recovery) dropBelowStart() error {
	for len(r.found) > 1 && r.found[1].base <= r.log.start && r.found[1].base <= r.point.SegmentBase {
		if err := newSegment(r.log.home, r.found[0].base).unlink(); err != nil {
			return err
		}
		r.found = r.found[1:]
	}
	return nil
}

// adopt takes over the segments that end below the recovery point.
func (r *recovery) adopt() error {
	due := r.log.start
	for len(r.found) > 0 && r.found[0].base < r.point.SegmentBase {
		f := r.found[0]
		r.found = r.found[1:]
		if f.base > due {
			r.log.home.damage.add(due, f.base)
		}
		end := r.point.SegmentBase
		if len(r.found) > 0 {
			end = min(end, r.found[0].base)
		}
		s := newSegment(r.log.home, f.base)
		if err := r.adoptOne(s, f.size, end); err != nil {
			return err
		}
		r.keep(s)
		due = end
	}
	if due < r.point.SegmentBase {
		r.log.home.damage.add(due, r.point.SegmentBase)
	}
	r.due = r.point.SegmentBase
	return nil
}

// keep appends s to the sealed segments.
func (r *recovery) keep(s *segment) {
	s.named.Store(true)
	s.synced.Store(true)
	s.evicted.Skip(s.final.Size())
	r.log.sealed = append(r.log.sealed, s)
	r.log.newest = max(r.log.newest, s.final.MaxAppend())
}

// adoptOne makes the final picture of s from the trailers of its index files,
// or, if they do not fit the segment, from its headers.
func (r *recovery) adoptOne(s *segment, size int64, end wire.Offset) error {
	if t, ok := r.readTrailers(s, size); ok {
		if t.End() < end {
			r.log.home.damage.add(t.End(), end)
		}
		s.final = t
		return nil
	}
	return r.readopt(s, size, end)
}

func (r *recovery) readTrailers(s *segment, size int64) (t index.Index, ok bool) {
	var got [2]index.Trailer
	for i, x := range index.Kinds {
		f, err := r.log.home.fs.Open(s.name(x.Suffix()), vfs.Read)
		if err != nil {
			return t, false
		}
		got[i], err = x.ReadTrailer(f, r.log.home.id, s.base)
		f.Close()
		if err != nil || got[i].Length != size {
			return t, false
		}
	}
	return index.FromTrailers(got[0], got[1])
}

// readopt makes picture and index of a sealed segment from its headers. Damage
// is remembered; nothing is cut.
func (r *recovery) readopt(s *segment, size int64, end wire.Offset) error {
	f, err := r.log.home.files.take(s)
	if err != nil {
		return err
	}
	defer s.done()
	t := index.New(s.base)
	err = s.walk(f, 0, s.base, size, end, func(b wire.Batch, pos int64) {
		t.AddAt(pos, s.base, b, r.log.home.every)
	})
	if err != nil {
		return err
	}
	t.TakeRecent()
	s.final = t
	return r.remakeIndexes(s, &s.final)
}

// remakeIndexes files the entries of a sealed segment. Without room they stay
// in the heap.
func (r *recovery) remakeIndexes(s *segment, t *index.Index) error {
	r.log.report.Rebuilt = append(r.log.report.Rebuilt, s.name(offsetSuffix)[len(r.log.home.path)+1:])
	r.names = true
	switch err := s.replaceIndexes(t, true); {
	case err == nil:
		t.MarkWritten()
	case errors.Is(err, ErrSync):
		return err
	}
	return nil
}

// scan reads what lies above the recovery point.
func (r *recovery) scan() error {
	if r.point.Offset > r.due && (len(r.found) == 0 || r.found[0].base != r.due) {
		r.log.home.damage.add(r.due, r.point.Offset)
		r.due, r.log.report.Lost = r.point.Offset, r.point.Offset
	}
	for i, f := range r.found {
		if err := r.skipProvenGap(i); err != nil {
			return err
		}
		if f.base != r.due {
			return r.cutFrom(i, fmt.Sprintf("a segment begins at offset %d", f.base))
		}
		if err := r.push(f); err != nil {
			return err
		}
		if r.log.active == nil || r.log.report.Clean {
			continue // lost, or all there is
		}
		bad, err := r.scanActive(i)
		if err != nil {
			return err
		}
		r.due = r.log.tail.End()
		if bad == nil {
			continue
		}
		durable, err := r.proven(i+1, r.due)
		if err != nil {
			return err
		}
		if !durable {
			return r.cutAt(i, bad)
		}
	}
	return nil
}

// skipProvenGap marks the offsets that are missing before file i as damage, if they were durable once.
func (r *recovery) skipProvenGap(i int) error {
	base := r.found[i].base
	if base <= r.due {
		return nil
	}
	durable, err := r.proven(i, r.due)
	if durable {
		r.log.home.damage.add(r.due, base)
		r.due = base
	}
	return err
}

// push makes f the active segment, and the one before a sealed one.
func (r *recovery) push(f foundLog) error {
	if err := r.pop(); err != nil {
		return err
	}
	s := newSegment(r.log.home, f.base)
	file, err := r.log.home.fs.Open(s.name(logSuffix), vfs.ReadWrite)
	if err != nil {
		return err
	}
	r.log.home.files.pin(s, file)
	r.log.active, r.log.file, r.log.tail = s, file, index.New(f.base)
	if err := r.releaseSpace(f); err != nil {
		return err
	}
	if f.base == r.point.SegmentBase {
		return r.vouched(f.size)
	}
	r.names = true // it was begun after the recovery point
	r.log.report.Clean = false
	return nil
}

// pop seals the active segment.
func (r *recovery) pop() error {
	if r.log.active == nil {
		return nil
	}
	s, t := r.log.active, r.log.tail
	t.TakeRecent()
	if had, ok := r.readTrailers(s, t.Size()); ok && t.Written() == 0 && had.CRC(index.Offsets) == t.CRC(index.Offsets) && had.CRC(index.Times) == t.CRC(index.Times) {
		t.MarkWritten()
		s.final = t
	} else {
		s.final = t
		if err := r.remakeIndexes(s, &s.final); err != nil {
			return err
		}
	}
	r.keep(s)
	r.log.home.files.unpin(s)
	r.log.active = nil
	return nil
}

// scanActive takes in the good batches of the active file, number i of those
// found, from the tail's end on. bad says what stands behind them; nil if the
// file ends there.
//
// Before a byte is judged, the file is made durable and dropped from memory, so
// that what is judged is what the disk holds. That holds for its length too: if
// the machine has run since, a truncation may stand in memory only.
func (r *recovery) scanActive(i int) (bad, err error) {
	size := r.found[i].size
	if size == r.log.tail.Size() && !r.in.Warm {
		return nil, nil
	}
	if err := syncFile(r.log.file); err != nil {
		return nil, err
	}
	r.log.file.DropCache(0, 0) // advice: the pages are clean now
	w := newWalker(r.log.file, r.log.home.id, r.log.tail.Size(), r.log.tail.End(), size, scanBytes)
	defer w.close()
	for {
		b, err := w.batch()
		switch {
		case err == io.EOF:
			return nil, nil
		case errors.Is(err, wire.ErrCorrupt):
			if stepped, readErr := r.step(&w, i); !stepped || readErr != nil {
				return err, readErr
			}
		case err != nil:
			return nil, err
		case b.LeaderEpoch() < r.last:
			return fmt.Errorf("%w: a batch of epoch %d after epoch %d", wire.ErrCorrupt, b.LeaderEpoch(), r.last), nil
		default:
			r.take(b)
			w.skip(b)
		}
	}
}

func (r *recovery) take(b wire.Batch) {
	r.last = b.LeaderEpoch()
	r.log.report.Scanned += int64(b.Len())
	r.log.tail.Add(r.log.active.base, b, r.log.home.every)
	r.log.epochs.note(b.LeaderEpoch(), b.BaseOffset())
	r.log.newest = max(r.log.newest, b.AppendTime())
}

// step moves a walk through file i of an always-synced log behind bad bytes, if
// what follows proves that they were durable once: then they are damage.
func (r *recovery) step(w *walker, i int) (bool, error) {
	from, at := w.next, w.pos
	for r.log.o.Synced && w.resync(math.MaxInt64) {
		if _, err := w.batch(); err != nil {
			w.next = from
			continue
		}
		pos, next := w.pos, w.next
		if !w.proves(from) {
			durable, err := r.proven(i+1, from)
			if err != nil {
				return false, err
			}
			if !durable {
				break
			}
		}
		w.pos, w.next = pos, next
		r.log.home.damage.add(from, next)
		r.log.tail.SkipTo(pos, next)
		return true, w.readErr
	}
	w.pos, w.next = at, from
	return false, w.readErr
}
