package storage

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"

	"github.com/teralog/teralog/wire"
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

// A nextSegment is an empty segment that a roll is about to make the active one.
type nextSegment struct {
	*segment
	file  File
	ahead int64 // bytes preallocated
}

// createSegment creates the segment at base, from the successor's file if there is
// one. An operator may have removed that, since it is a temporary.
func (l *Log) createSegment(base wire.Offset) (n nextSegment, err error) {
	n.segment = newSegment(l.home, base)
	name := n.name(logSuffix)
	if x := &l.next.state; x.CompareAndSwap(hasSuccessor, takesSuccessor) {
		defer x.Store(noSuccessor)
		if l.home.fs.Rename(path.Join(l.home.path, successorName), name) == nil {
			n.ahead = l.o.SegmentBytes
			if n.file, err = l.home.fs.Open(name, ReadWrite); err != nil {
				l.home.fs.Remove(name)
			}
			return n, err
		}
	}
	n.file, err = l.home.fs.Open(name, CreateNew)
	return n, err
}

// beginNext starts a new active segment at the log's end.
func (l *Log) beginNext() error {
	if len(l.prepared) == 0 {
		if err := l.prepare(l.tail.end); err != nil {
			return err
		}
	}
	n := l.prepared[0]
	l.prepared = slices.Delete(l.prepared, 0, 1)
	l.writeTo(n.segment, n.file, n.ahead)
	return nil
}

func (l *Log) prepare(base wire.Offset) error {
	n, err := l.createSegment(base)
	if err == nil {
		l.prepared = append(l.prepared, n)
	}
	return err
}

// prepareRolls creates every segment that appending bs will need. A lack of
// descriptors or inodes then refuses the append before its first write; later it
// would also defeat the attempt to undo that write. An always-synced log is left
// out, since it must shorten its file before another one exists.
func (l *Log) prepareRolls(bs []wire.Batch) error {
	for at := l.fill(); len(bs) > 0 && !l.o.Synced; {
		n, size := l.fit(at, bs)
		if n == 0 {
			at = segmentFill{base: bs[0].BaseOffset(), maxBytes: l.o.SegmentBytes}
			if err := l.prepare(at.base); err != nil {
				return fmt.Errorf("roll at offset %d: %w", at.base, noRoom(err))
			}
		}
		if at.size == 0 {
			at.first = bs[0].AppendTime()
		}
		at.size, bs = at.size+size, bs[n:]
	}
	return nil
}

// dropPrepared removes the segments that a failed append did not reach.
func (l *Log) dropPrepared() error {
	var err error
	for _, n := range slices.Backward(l.prepared) {
		n.file.Close()
		err = errors.Join(err, l.home.fs.Remove(n.name(logSuffix)))
	}
	l.prepared = nil
	return err
}

// forgo removes the successor, if there is one.
func (l *Log) forgo() {
	if x := &l.next.state; x.CompareAndSwap(hasSuccessor, takesSuccessor) {
		l.home.fs.Remove(path.Join(l.home.path, successorName)) // else the next start does
		x.Store(noSuccessor)
	}
}

// releaseSpace frees what a process that did not stop cleanly may have preallocated
// beyond the end of the active file. A small first segment never has any.
func (r *recovery) releaseSpace(f foundLog) error {
	if r.in.Clean != nil || r.o.Synced || f.base == 0 && f.size < r.Log.step() {
		return nil
	}
	if r.file.Truncate(f.size) != nil {
		return nil // this only costs space
	}
	return syncFile(r.file)
}
