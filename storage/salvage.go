package storage

import (
	"errors"
	"io"
	"slices"

	"github.com/teralog/teralog/wire"
)

// Salvage replaces Missing and Supply when no other replica can help. It keeps
// every intact batch, also inside a range that readers are refused, and covers
// the rest with empty batches as compaction would. It returns the offsets lost.
func (r *Repair) Salvage() (lost []CorruptRange, err error) {
	skipTo := func(to wire.Offset) error {
		if from := max(r.Next(), r.view.start); from < to {
			lost = append(lost, CorruptRange{from, to})
		}
		return r.appendEmpty(to)
	}
	for _, s := range r.old {
		if err := s.eachIntact(r.to, func(b wire.Batch) error {
			if err := skipTo(b.BaseOffset()); err != nil {
				return err
			}
			return r.Append(b)
		}); err != nil {
			return nil, err
		}
	}
	err = skipTo(r.to)
	return lost, err
}

// appendEmpty covers the offsets from Next up to to, with a batch per leader epoch.
func (r *Repair) appendEmpty(to wire.Offset) error {
	for v := r.view; r.Next() < to; {
		epoch, end := v.EpochEnd(epochAt(v.epochs, r.Next()))
		if epoch == wire.NoEpoch || end <= r.Next() { // the history was rebuilt without these batches
			end = to
		}
		if err := r.Append(wire.EmptyBatch(v.home.id, r.Next(), min(end, to), max(epoch, 0), max(r.tail.maxAppend, 0))); err != nil {
			return err
		}
	}
	return nil
}

// eachIntact passes keep the batches of a sealed segment, below end, that have
// valid checksums.
func (s *segment) eachIntact(end wire.Offset, keep func(wire.Batch) error) error {
	f, err := s.home.fs.Open(s.name(logSuffix), Read)
	if err != nil {
		return err
	}
	defer f.Close()
	w := newWalker(f, s.home.id, 0, s.base, s.final.size, scanBytes)
	defer w.close()
	var b wire.Batch
	for {
		header, err := w.header()
		switch corrupt := errors.Is(err, wire.ErrCorrupt); {
		case corrupt && w.resync(end):
			continue
		case corrupt || err == io.EOF:
			return nil
		case err != nil:
			return err
		}
		b = slices.Grow(b[:0], header.Len())[:header.Len()]
		n, err := f.ReadAt(b, w.pos)
		if err != nil && err != io.EOF {
			return err
		}
		if w.skip(header); n == len(b) && b.Verify() == nil {
			if err := keep(b); err != nil {
				return err
			}
		}
	}
}
