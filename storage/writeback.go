package storage

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/teralog/teralog/storage/internal/pagecache"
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
func (g syncGuard) writeBack(f File, x pagecache.Span, wait bool) error {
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

func writeRange(f File, x pagecache.Span, wait bool) error {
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
