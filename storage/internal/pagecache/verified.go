package pagecache

import (
	"cmp"
	"math"
	"slices"
	"sync"
)

// Verified tracks the bytes of a segment that need no CRC check: those that this
// process wrote or checked, and that have stayed in memory since. Bytes from the
// disk may be damaged, and being cached proves nothing, because read-ahead loads
// pages that no reader has checked.
//
// It keeps several ranges, so that each byte of a cold segment is checked once,
// even with readers at different positions. The zero value contains every byte,
// as is right for a new file.
type Verified struct {
	mu    sync.Mutex
	from  int64  // all bytes from here on, including future appends; or None
	spans []Span // further ranges: ascending, touching neither each other nor from
}

// None is the argument of Reset for a file of which nothing is verified.
const None = math.MaxInt64

// maxVerifiedSpans bounds Verified.spans.
const maxVerifiedSpans = 64

// Reset makes exactly the bytes at or after from verified.
func (v *Verified) Reset(from int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.from, v.spans = from, nil
}

// Contains reports whether all of [off, end) is verified.
func (v *Verified) Contains(off, end int64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return off >= v.from || slices.ContainsFunc(v.spans, func(x Span) bool { return x.From <= off && end <= x.To })
}

// Overlaps reports whether any of [off, end) is verified.
func (v *Verified) Overlaps(off, end int64) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.overlapsLocked(off, end)
}

func (v *Verified) overlapsLocked(off, end int64) bool {
	return end > v.from || slices.ContainsFunc(v.spans, func(x Span) bool { return off < x.To && x.From < end })
}

// Add records that [off, end) has passed its CRC check.
func (v *Verified) Add(off, end int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	i, j := 0, 0 // spans[i:j] touch the new range
	for ; j < len(v.spans) && v.spans[j].From <= end; j++ {
		if x := v.spans[j]; x.To < off {
			i = j + 1
		} else {
			off, end = min(off, x.From), max(end, x.To)
		}
	}
	if end >= v.from {
		v.from, v.spans = min(off, v.from), v.spans[:i]
		return
	}
	v.spans = slices.Replace(v.spans, i, j, Span{off, end})
	v.limit()
}

// limit forgets the shortest ranges if there are too many. v.mu is held.
func (v *Verified) limit() {
	for len(v.spans) > maxVerifiedSpans {
		least := slices.MinFunc(v.spans, func(a, b Span) int { return cmp.Compare(a.To-a.From, b.To-b.From) })
		i := slices.Index(v.spans, least)
		v.spans = slices.Delete(v.spans, i, i+1)
	}
}

// EvictionMargin is the distance, in bytes, within which the neighbours of an
// evicted page count as evicted too: pages read in order are evicted in order.
// It exceeds the read-ahead that this process causes.
const EvictionMargin = 16 << 20

// Evicted records that part of [off, end) is not cached, in a file of size bytes.
// If the range overlaps verified bytes, it and its margin become unverified: the
// neighbours may have been evicted too, and the next read would load them unnoticed.
func (v *Verified) Evicted(off, end, size int64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !v.overlapsLocked(off, end) {
		return
	}
	gone := Span{off - EvictionMargin, min(end+EvictionMargin, size)}
	var rest []Span
	keep := func(from, to int64) {
		if from < to {
			rest = append(rest, Span{from, to})
		}
	}
	for _, x := range v.spans {
		keep(x.From, min(x.To, gone.From))
		keep(max(x.From, gone.To), x.To)
	}
	if v.from < gone.To {
		keep(v.from, gone.From)
		v.from = gone.To
	}
	v.spans = rest
	v.limit()
}
