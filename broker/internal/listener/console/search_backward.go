package console

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/wire"
)

const (
	// maxWindowReads lets a window cross the ends of segments and tiered blocks.
	maxWindowReads = 4
	windowGrowth   = 8
)

var errWindowTooWide = errors.New("the window holds more bytes than expected")

// A window is how much a backward search reads next. A log is read forward, so the offsets
// that fill a read are a guess from the previous one. The zero value is one batch.
type window struct {
	offsets wire.Offset
	bytes   int
}

// A stretch is what the batches of a window hold.
type stretch struct {
	first                  wire.Offset
	bytes, looked, matches int
	found                  []Record // the last matches
}

// backward adds up to want matches from the end of the window before an offset.
func (s *search) backward(r *ops.Reader, before wire.Offset, want int) (wire.Offset, error) {
	x, err := s.readWindow(r, before, want)
	if err != nil && s.window != (window{}) { // a single batch shows where the trouble is
		s.window = window{}
		return before, nil
	}
	s.window = x.nextWindow(before, want)
	if err != nil {
		x.first, _, err = s.skip(r, before-1, err)
	}
	if x.matches > want {
		x.first = x.found[0].Offset
	}
	s.bytes += x.bytes
	s.page.Looked += int64(x.looked)
	s.page.Records = append(s.page.Records, x.found...)
	return max(min(x.first, before-1), r.Start), err
}

func (s *search) readWindow(r *ops.Reader, before wire.Offset, want int) (stretch, error) {
	at := max(before-max(s.window.offsets, 1), r.Start)
	x, from := stretch{first: at}, r.Start
	visit := func(batch wire.Batch, rec *wire.Record) error {
		if rec.Offset < from || rec.Offset >= before {
			return nil
		}
		x.looked++
		selected, err := s.selects(r, rec)
		if selected {
			x.matches++
			x.found = append(x.found, newRecord(s.decoder, s.page.Topic, r.ID.Partition, rec).in(batch))
			x.found = x.found[max(len(x.found)-want, 0):]
		}
		return err
	}
	for range maxWindowReads {
		first, next, err := r.Batches(at, max(s.window.bytes, 1), func(batches []byte) error {
			batches = batchesBefore(batches, before)
			x.bytes += len(batches)
			return eachRecord(batches, visit)
		})
		x.first = min(x.first, first)
		if err != nil || next >= before || s.window == (window{}) {
			return x, err
		}
		at, from = next, next
	}
	return x, errWindowTooWide
}

func batchesBefore(batches []byte, end wire.Offset) []byte {
	size := 0
	for b, err := range wire.Batches(batches) {
		if err == nil && b.BaseOffset() >= end {
			return batches[:size]
		}
		size += len(b)
	}
	return batches
}

// nextWindow widens the window up to readBytes, but not beyond the matches still wanted.
func (x *stretch) nextWindow(end wire.Offset, want int) window {
	if x.bytes == 0 || x.bytes > readBytes {
		return window{}
	}
	const fill = 0.8 // the first batch begins before the window, and sizes vary
	factor := min(windowGrowth, fill*readBytes/float64(x.bytes))
	if x.matches > 0 {
		factor = min(factor, float64(max(want-x.matches, 0))/float64(x.matches))
	}
	return window{wire.Offset(factor * float64(end-x.first)), int(factor * float64(x.bytes) / fill)}
}
