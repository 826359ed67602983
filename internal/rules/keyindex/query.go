package keyindex

import (
	"io"

	"github.com/teralog/teralog/wire"
)

// maxSpanBytes is the size up to which adjacent candidates are joined.
const maxSpanBytes = 4 << 20

// Candidates tell where a filter may match. Between the offset that was asked for and End,
// no record outside Spans does. They tell nothing of End and beyond.
type Candidates struct {
	Spans []Span // ascending
	End   wire.Offset
}

// Next drops the spans that end at or before an offset, and returns the first one left, or nil.
func (c *Candidates) Next(at wire.Offset) *Span {
	for len(c.Spans) > 0 && c.Spans[0].To <= at {
		c.Spans = c.Spans[1:]
	}
	if len(c.Spans) == 0 {
		return nil
	}
	return &c.Spans[0]
}

func (c *Candidates) add(s Span) {
	if n := len(c.Spans) - 1; n >= 0 && c.Spans[n].To == s.From && c.Spans[n].Len+s.Len <= maxSpanBytes {
		c.Spans[n].To = s.To
		c.Spans[n].Len += s.Len
		return
	}
	c.Spans = append(c.Spans, s)
}

// Query returns the candidates from offset from on, in an index of the offsets in [base, end).
// They end early at a chunk that indexes no term of f, and at an error; they hold in either case.
func Query(r io.ReaderAt, base, end wire.Offset, f *wire.Filter, from wire.Offset) (Candidates, error) {
	found := Candidates{End: from}
	for at := int64(0); base < end; {
		c, err := ReadChunk(r, at, base)
		if err != nil {
			return found, err
		}
		at, base = c.End(), c.To
		if c.To <= from {
			continue
		}
		if err := c.query(r, f, &found); err != nil || found.End < c.To {
			return found, err
		}
	}
	return found, nil
}

// query extends found over c, unless c is of no use for f.
func (c *Chunk) query(r io.ReaderAt, f *wire.Filter, found *Candidates) error {
	t, err := c.readTable(r)
	if err != nil {
		return err
	}
	hashes := t.spec.hashes(f)
	if len(hashes) == 0 {
		return nil
	}
	hits := make([]uint8, len(t.blocks)) // terms of f in each
	for _, h := range hashes {
		first, end := t.value(h, 0), t.value(h, len(t.blocks))
		err := t.eachValue(r, t.bucketOf(h), func(value uint64) bool {
			if first <= value && value < end {
				hits[value-first]++
			}
			return value < end
		})
		if err != nil {
			return err
		}
	}
	s := Span{To: c.From, Pos: c.Pos}
	for i, k := range t.blocks {
		s = Span{From: s.To, To: s.To + k.offsets, Pos: s.Pos + s.Len, Len: k.bytes}
		if k.opaque || int(hits[i]) >= len(hashes) {
			found.add(s)
		}
	}
	found.End = c.To
	return nil
}
