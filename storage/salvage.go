package storage

import (
	"errors"
	"io"
	"slices"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Salvage replaces Missing and Supply when some records are on no replica. It keeps
// every intact batch, also inside a range that readers are refused, and fills the gaps
// from copies: verified batches of other replicas, in ascending order. It covers the rest
// with empty batches as compaction would, and returns those offsets.
func (r *Repair) Salvage(copies []wire.Batch) (lost []CorruptRange, err error) {
	giveUp := func(to wire.Offset) error {
		if from := max(r.Next(), r.view.start); from < to {
			lost = append(lost, CorruptRange{from, to})
		}
		return r.appendEmpty(to)
	}
	skipTo := func(to wire.Offset) error {
		for ; len(copies) > 0 && copies[0].NextOffset() <= to; copies = copies[1:] {
			b := copies[0]
			if b.BaseOffset() < r.Next() || b.LeaderEpoch() != r.view.EpochBefore(b.NextOffset()) {
				continue
			}
			if err := giveUp(b.BaseOffset()); err != nil {
				return err
			}
			if err := r.Append(b); err != nil {
				return err
			}
		}
		return giveUp(to)
	}
	for _, s := range r.old {
		if err := s.eachIntact(0, s.final.Size(), r.to, func(b wire.Batch) error {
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
		if err := r.Append(wire.EmptyBatch(v.home.id, r.Next(), min(end, to), max(epoch, 0), max(r.tail.MaxAppend(), 0))); err != nil {
			return err
		}
	}
	return nil
}

// IntactBatch returns the batch that holds from, which lies in [Start, End), if its
// checksums are valid, even inside a range that readers are refused. next is the offset
// after it, or else the first below to at which one may be intact. It may read a whole segment.
func (v *View) IntactBatch(from, to wire.Offset) (batch []byte, next wire.Offset, err error) {
	s, x := v.picture(v.holds(from))
	next = min(to, v.nextBase(s))
	err = s.eachIntact(from, x.Size(), x.End(), func(b wire.Batch) error {
		if next = min(next, b.BaseOffset()); next <= from {
			batch, next = b, b.NextOffset()
		}
		return io.EOF
	})
	if err != nil && err != io.EOF {
		return nil, 0, storageError(err)
	}
	if s.replaced.Load() || s.shortened.Load() {
		return nil, 0, errShortened
	}
	return batch, next, nil
}

// eachIntact passes keep the batches that have valid checksums, from the one that holds
// from up to the segment's given size and end.
func (s *segment) eachIntact(from wire.Offset, size int64, end wire.Offset, keep func(wire.Batch) error) error {
	f, err := s.home.fs.Open(s.name(logSuffix), vfs.Read)
	if err != nil {
		return err
	}
	defer f.Close()
	w := newWalker(f, s.home.id, 0, s.base, size, scanBytes)
	defer w.close()
	var b wire.Batch
	for {
		header, err := w.header()
		switch corrupt := errors.Is(err, wire.ErrCorrupt); {
		case corrupt && w.resync(end):
			continue
		case corrupt || err == io.EOF:
			return w.readErr
		case err != nil:
			return err
		case header.NextOffset() <= from:
			w.skip(header)
			continue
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
