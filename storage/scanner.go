package storage

import (
	"io"
	"slices"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A Scanner reads whole, verified batches in order. It holds no file between
// calls and needs no closing.
type Scanner struct {
	view   View
	at, to wire.Offset
	chunk  int // bytes to read at once, or one batch
	buf    []byte
	rest   []byte // the part of buf not yet returned
}

// Scan returns a Scanner from the batch that holds from to the last one that ends
// at or before to. It also reads the trimmed part of the first segment.
func (v *View) Scan(from, to wire.Offset) *Scanner {
	s := &Scanner{view: *v, at: from, to: to, chunk: scanBytes}
	first, _ := v.picture(0)
	s.view.start = min(v.start, first.base)
	return s
}

// Next returns the next batch, valid until the following call, or io.EOF. Damage
// is remembered and returned as a *CorruptRange.
func (s *Scanner) Next() (wire.Batch, error) {
	if len(s.rest) == 0 {
		if err := s.fill(); err != nil {
			return nil, err
		}
	}
	b := wire.Batch(s.rest)
	b, s.rest = b[:b.Len():b.Len()], s.rest[b.Len():]
	s.at = b.NextOffset()
	return b, nil
}

func (s *Scanner) fill() error {
	if s.at >= s.to {
		return io.EOF
	}
	r, err := s.view.Find(s.at, s.to, s.chunk)
	if err != nil {
		return err
	}
	if r.Len == 0 {
		return io.EOF
	}
	defer r.Done()
	_, x := r.v.picture(r.v.holds(r.s.base))
	r.s.checkResident(r.R.(vfs.File), x, r.Off, r.Len+readAheadBytes)
	s.buf = slices.Grow(s.buf[:0], int(r.Len))[:r.Len]
	n, err := r.R.ReadAt(s.buf, r.Off)
	if err != nil && err != io.EOF {
		return storageError(err)
	}
	if s.rest = intactPrefix(s.buf[:n], s.view.home.id, r.First); len(s.rest) > 0 {
		return nil
	}
	return r.v.damaged(r.s, x, &walker{f: r.R, id: s.view.home.id, pos: r.Off, next: r.First}, wire.ErrCorrupt)
}

// intactPrefix returns the leading batches of p that verify, belong to the
// partition and follow each other from offset next.
func intactPrefix(p []byte, id wire.PartitionID, next wire.Offset) []byte {
	n := 0
	for b, err := range wire.Batches(p) {
		if err != nil || b.Verify() != nil || b.BaseOffset() != next || b.Topic() != id.Topic || b.Partition() != id.Partition {
			break
		}
		n, next = n+len(b), b.NextOffset()
	}
	return p[:n]
}
