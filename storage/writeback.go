package storage

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"syscall"

	"github.com/teralog/teralog/storage/internal/pagecache"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A writeBack tracks how far WriteBack has got. It belongs to WriteBack's caller.
type writeBack struct {
	base    wire.Offset // the active segment at the last call
	pos     int64       // its size then
	started []extent    // started by the last call, and awaited by the next
}

// WriteBack starts writing to disk what was appended since the last call, then waits
// for what that call started. This bounds dirty pages and shortens the next flush, but
// makes nothing durable. It returns the number of bytes started. One goroutine at a
// time calls it, beside Flush and appends. An error that wraps ErrSync is final, since
// a later fsync may not report it again. errors.ErrUnsupported means that the file
// system has no such call.
func (l *Log) WriteBack() (int64, error) {
	b := &l.back
	fresh := b.since(l.View())
	n := int64(0)
	for _, x := range fresh {
		if err := l.home.writeBack(x, false); err != nil {
			return n, err
		}
		n += x.To - x.From
	}
	before := b.started
	b.started = fresh
	for _, x := range before {
		if err := l.home.writeBack(x, true); err != nil {
			return n, err
		}
	}
	return n, nil
}

// since returns what was appended since the last call, oldest first, and advances.
func (b *writeBack) since(v *View) []extent {
	var fresh []extent
	take := func(s *segment, size int64) {
		from := int64(0)
		if s.base == b.base {
			from = b.pos
		}
		if s.base >= b.base && size > from {
			fresh = append(fresh, s.extent(from, size))
		}
	}
	for _, s := range slices.Backward(v.sealed) {
		if s.base < b.base || s.synced.Load() {
			break
		}
		take(s, s.final.Size())
	}
	slices.Reverse(fresh)
	take(v.active, v.tail.Size())
	b.base, b.pos = v.active.base, v.tail.Size()
	return fresh
}

func (h *home) writeBack(x extent, wait bool) error {
	s := x.Segment.(*segment)
	f, err := h.files.take(s)
	if err == errGone {
		return nil
	}
	if err == nil {
		defer s.done()
		err = h.syncs.writeBack(f, x.Span, wait)
	}
	if err != nil {
		return fmt.Errorf("write back %s: %w", h.path, err)
	}
	return nil
}

// pieceBytes is how much write-back one call waits for, and aheadFrom the dirty bytes
// from which an fsync is preceded by such calls. Short calls let Dir.Waiting tell a
// slow disk from a hung one.
const (
	pieceBytes = 4 << 20
	aheadFrom  = 4 * pieceBytes
)

// writeBack starts the write-back of a range of f, or waits for it. The error is
// errors.ErrUnsupported if there is no such call, else it wraps ErrSync.
func (g syncGuard) writeBack(f vfs.File, x pagecache.Span, wait bool) error {
	if !wait { // this consumes no error, so it need not hold up a flush
		if err := writeRange(f, x, false); err != nil {
			return g.do(func() error { return err })
		}
		return nil
	}
	for ; x.From < x.To; x.From += pieceBytes {
		piece := pagecache.Span{From: x.From, To: min(x.From+pieceBytes, x.To)}
		if err := g.do(func() error { return writeRange(f, piece, true) }); err != nil {
			return err
		}
	}
	return nil
}

func writeRange(f vfs.File, x pagecache.Span, wait bool) error {
	if x.From >= x.To {
		return nil
	}
	switch err := f.WriteBack(x.From, x.To-x.From, wait); {
	case errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.ESPIPE):
		return errors.ErrUnsupported
	case err != nil:
		return fmt.Errorf("%w: %w", ErrSync, err)
	}
	return nil
}

// A syncfs hands the disk all dirty bytes at once, and an fsync that something waits for queues up
// behind them. So the bulk is written beforehand, with little in flight.
const (
	maxGentleBytes = 1 << 20  // in flight; with 4 MiB, small fsyncs on XFS waited three times as long
	minGentleTotal = 2 << 20  // less is left to the sync
	minGentleBytes = 32 << 10 // of one file; less is not worth two more calls
)

// unwritten returns the part of s, up to size, that the disk may not have written.
func (s *segment) unwritten(size int64) extent {
	return s.extent(min(max(s.written.Load(), s.flushedTo.Load()), size), size)
}

// writeLogsGently writes most of the dirty bytes of logs, and again what was appended
// meanwhile, as long as each pass has at most half of the one before.
func writeLogsGently(logs []*Log) {
	var dirty []extent
	for limit := int64(math.MaxInt64); ; {
		dirty = dirty[:0]
		for _, l := range logs {
			v := l.View()
			for i := len(v.sealed); i >= 0 && (i == len(v.sealed) || !v.sealed[i].synced.Load()); i-- {
				s, x := v.picture(i)
				if part := s.unwritten(x.Size()); part.To-part.From >= minGentleBytes {
					dirty = append(dirty, part)
				}
			}
		}
		total := extentBytes(dirty)
		if total > limit || !writeGently(dirty, func() bool { return false }) {
			return
		}
		limit = total / 2
	}
}

func extentBytes(extents []extent) (bytes int64) {
	for _, x := range extents {
		bytes += x.To - x.From
	}
	return bytes
}

// writeGently writes the larger of the extents, if they are worth it, and reports whether it has.
// It makes nothing durable. A log remembers a failure, which its next flush reports. It gives up
// once hurried returns true.
func writeGently(extents []extent, hurried func() bool) bool {
	extents = slices.DeleteFunc(extents, func(x extent) bool { return x.To-x.From < minGentleBytes })
	if extentBytes(extents) < minGentleTotal {
		return false
	}
	var started []extent
	ok, inFlight := true, int64(0)
	awaitUntil := func(bytes int64) {
		for ; inFlight > bytes; started = started[1:] {
			x := started[0]
			s := x.Segment.(*segment)
			if ok = ok && !hurried() && s.home.writeBack(x, true) == nil; ok {
				s.hasWritten(x.To)
			}
			inFlight -= x.To - x.From
		}
	}
	for _, x := range extents {
		for s := x.Segment.(*segment); ok && x.From < x.To; {
			piece := s.extent(x.From, min(x.From+maxGentleBytes/2, x.To))
			awaitUntil(maxGentleBytes - (piece.To - piece.From))
			ok = ok && s.home.writeBack(piece, false) == nil
			started, inFlight, x.From = append(started, piece), inFlight+piece.To-piece.From, piece.To
		}
	}
	awaitUntil(0)
	return ok
}
