package storage

import (
	"errors"
	"path"
	"sync/atomic"
)

// A log that grows has disk space before it needs it. To take some can wait for the
// disk as long as a flush, since the file system may have to read first where there
// is any, and all who write to that file wait with it: up to a second on a virtual
// disk. So a file gets its space in few steps, and the next segment's file all of
// it while the one before it is written. What is taken and not used goes back when a
// segment is sealed, when a log rests, and when it is closed.

// reach allocates disk space ahead of a write that ends at end, not before a file has
// shown that it grows, and then as much again as it has grown by, or all that
// the segment will soon need. That makes each write cheaper, too, and keeps the file in
// one piece. Where there is no room for a step, or the file system has no such call,
// writes take their space as they go.
//
// The file of an always-synced log takes the length of its space at once, zeros:
// an fsync after each write would else have to write a new length, too.
func (l *Log) reach(end int64) {
	if end <= l.ahead || !l.grows() {
		return
	}
	step := l.step()
	if !l.o.Synced {
		more := l.tail.size - l.rested
		if l.endsWithin(spaceWithin, &l.tail, l.newest) {
			more = l.o.SegmentBytes
		}
		step = max(step, min(more, l.home.spare()/freeParts))
	}
	l.ahead = max(end, min(end+step, l.o.SegmentBytes))
	if l.file.Allocate(l.tail.size, l.ahead-l.tail.size) == nil && l.o.Synced {
		l.file.Truncate(l.ahead)
	}
}

// grows reports whether the active file has become a step longer since it was begun,
// or since the log rested.
func (l *Log) grows() bool { return l.tail.size-l.rested >= l.step() }

// step is how much reach allocates at a time, at least: 16 MiB of the usual 1 GiB, and a
// larger part of a small segment, since each time can wait for the disk. An
// always-synced log, which is small, has its length grow by it.
func (l *Log) step() int64 {
	o := l.home.options.Load()
	n := o.SegmentBytes / aheadParts
	if o.Synced {
		return n
	}
	return min(max(n, 8<<20), o.SegmentBytes/4)
}

const (
	aheadParts     = 64
	freeParts      = 32 // of what is spare, for a file that grows
	successorParts = 8  // and for the next one: by default so many flushes may find the same room at once
)

// A segment that will be full within so many milliseconds gets all of its space, and a successor.
const spaceWithin, successorWithin = 120_000, 10_000

// endsWithin reports whether the active segment, of which t is the picture, will be full within
// ms if the log grows as it has since the segment's first batch. The newest append
// time is newest. Less than a step shows no rate.
func (l *Log) endsWithin(ms float64, t *tail, newest int64) bool {
	o := l.home.options.Load()
	return t.size >= l.step() && float64(o.SegmentBytes-t.size)*float64(newest-t.first) <= ms*float64(t.size)
}

// spare returns how many bytes of disk space would bring the disk to three quarters in
// use. Beyond a step a log takes only a share of them ahead: however many logs grow,
// writes are not refused for space that none has used.
func (h *home) spare() int64 {
	total, free, err := h.fs.Space(h.path)
	if err != nil {
		return 0
	}
	return max(0, free-total/4)
}

// Steady reports whether n bytes more are likely to go in by plain writes. What
// else an append may have to do, a new segment, index files, more space, changes
// what the file system keeps in its journal, and can wait there as long as others'
// fsyncs take. The owner's.
func (l *Log) Steady(n int64) bool {
	end := l.tail.size + n
	return end <= l.o.SegmentBytes &&
		(end <= l.ahead || !l.grows()) &&
		(l.active.made || int64(len(l.tail.heap))+n/l.home.every+1 < pageEntries)
}

// giveBack frees what reach allocated and no write used. A file that has grown
// must end with its last batch before another one follows it: what is bad behind
// that would be judged by what follows. This call can wait for the disk, too, for 0.3 s
// where freed blocks are discarded, so a little space, which changes no length, stays
// with the file: as much as a full segment has left that a large batch did not fit into.
func (l *Log) giveBack() error {
	if l.ahead-l.tail.size > little(l.o.SegmentBytes) || l.o.Synced && l.ahead > l.tail.size {
		err := l.file.Truncate(l.tail.size)
		if err == nil && l.o.Synced {
			err = l.home.syncs.file(l.file)
		}
		if err != nil && l.o.Synced {
			return err
		}
	}
	l.ahead = 0
	return nil
}

// little is the most unused space that a file of such segments keeps.
func little(segmentBytes int64) int64 { return min(segmentBytes/32, 4<<20) }

// Rest frees the disk space that was taken ahead if nothing was appended since the
// last call. The owner's, who calls it every some seconds.
func (l *Log) Rest() {
	idle := l.tail.end == l.seen
	l.seen = l.tail.end
	if !idle || l.o.Synced || l.broken != nil {
		return
	}
	l.forgo()
	if l.ahead > 0 {
		l.giveBack()
		l.rested = l.tail.size
	}
}

// A successor is the file of a log's next segment while it has no offset to be named
// by. A flush makes it, beside the owner, who takes it when he rolls.
type successor struct{ state atomic.Int32 }

const (
	noSuccessor    = iota
	makesSuccessor // a flush does, or a flush found that it cannot be made
	hasSuccessor
	takesSuccessor // the owner does
)

// successorName is that of a temporary: what a crash leaves the next start removes.
const successorName = "next-segment" + tempSuffix

// succeed makes the next segment's file if the active one ends soon, the disk has room, and
// there is no such file. That may fail; then there is none.
func (l *Log) succeed(v *View) {
	o := l.home.options.Load()
	x := &l.next.state
	if o.Synced || !l.endsWithin(successorWithin, &v.tail, v.lastAppend) || l.home.spare()/successorParts < o.SegmentBytes ||
		!x.CompareAndSwap(noSuccessor, makesSuccessor) {
		return
	}
	name := path.Join(l.home.path, successorName)
	f, err := l.home.fs.Open(name, Create)
	if err != nil {
		x.Store(noSuccessor)
		return
	}
	err = f.Allocate(0, o.SegmentBytes)
	f.Close()
	if err == nil {
		x.Store(hasSuccessor)
		return
	}
	l.home.fs.Remove(name)
	if !errors.Is(err, errors.ErrUnsupported) {
		x.Store(noSuccessor)
	}
}

// beginNext is begin at the log's end, with the successor's file if there is one. Who
// cleans up may have removed it: a temporary is nobody's.
func (l *Log) beginNext() error {
	x := &l.next.state
	if !x.CompareAndSwap(hasSuccessor, takesSuccessor) {
		return l.begin(l.tail.end)
	}
	defer x.Store(noSuccessor)
	s := newSegment(l.home, l.tail.end)
	name := s.name(logSuffix)
	if l.home.fs.Rename(path.Join(l.home.path, successorName), name) != nil {
		return l.begin(l.tail.end)
	}
	f, err := l.home.fs.Open(name, ReadWrite)
	if err != nil {
		l.home.fs.Remove(name)
		return err
	}
	l.writeTo(s, f, l.o.SegmentBytes)
	return nil
}

// forgo removes the successor, if there is one.
func (l *Log) forgo() {
	if x := &l.next.state; x.CompareAndSwap(hasSuccessor, takesSuccessor) {
		l.home.fs.Remove(path.Join(l.home.path, successorName)) // else the next start does
		x.Store(noSuccessor)
	}
}
