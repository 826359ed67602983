package delay

import (
	"iter"

	"github.com/teralog/teralog/wire"
)

// Holes marks the cancelled entries of a page by their positions. It is empty, or:
//
//	| stride u16 | one bit for each stride bytes of the page |
//
// No entry is shorter than the stride, so each begins under a bit of its own.
type Holes string

const strideBytes = 2

// bitOf returns the byte and the mask for a position. It accepts anything that another cluster may send.
func (h Holes) bitOf(position int32) (int, byte) {
	n := uint32(position) / max(uint32(h[0])|uint32(h[1])<<8, 1)
	return strideBytes + int(n/8), 1 << (n % 8)
}

func (h Holes) has(position int32) bool {
	if len(h) <= strideBytes {
		return false
	}
	i, mask := h.bitOf(position)
	return i < len(h) && h[i]&mask != 0
}

// with returns h with further holes. h must have its stride.
func (h Holes) with(positions []int32) Holes {
	b := []byte(h)
	for _, position := range positions {
		i, mask := h.bitOf(position)
		b = append(b, make([]byte, max(i+1-len(b), 0))...)
		b[i] |= mask
	}
	return Holes(b)
}

// noHoles returns the stride for a page whose last entry is at a position. An intent may still need the first.
func noHoles(entries []byte, last int32) Holes {
	stride := pageBytes
	for position := int32(0); position <= last; {
		_, next := bodyAt(entries, position)
		stride, position = min(stride, int(next-position)), next
	}
	return Holes([]byte{byte(stride), byte(stride >> 8)})
}

// scan yields count entries from a position on, with their positions. It passes over the holes.
func (h Holes) scan(entries []byte, position, count int32) iter.Seq2[int32, entry] {
	return func(yield func(int32, entry) bool) {
		for r, left := wire.NewReader(entries[position:]), count; left > 0; {
			at := int32(len(entries) - r.Left())
			e := readEntry(r)
			if r.Err() != nil {
				return
			}
			if h.has(at) {
				continue
			}
			left--
			if !yield(at, e) {
				return
			}
		}
	}
}
