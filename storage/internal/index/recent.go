package index

import (
	"sort"

	"github.com/teralog/teralog/wire"
)

// A batchStart locates a batch by relative offset and file position.
type batchStart struct{ rel, pos uint32 }

// RecentBatches bounds each half of a Recent.
const RecentBatches = 256

// Recent locates each of the newest batches, without a gap up to the segment's end,
// so that readers at the log end need neither the files nor batch headers.
type Recent struct{ older, newer []batchStart }

func (r *Recent) add(b batchStart) {
	if len(r.newer) == RecentBatches { // a quiet partition never allocates this much
		r.older, r.newer = r.newer, make([]batchStart, 0, RecentBatches)
	}
	r.newer = append(r.newer, b)
}

// TakeRecent removes the recent batches from x and returns them.
func (x *Index) TakeRecent() Recent {
	r := x.recent
	x.recent = Recent{}
	return r
}

// A Run is a sequence of whole batches in a segment.
type Run struct {
	Off, Len    int64       // in the file
	First, Next wire.Offset // Next is exclusive
	Appended    int64       // append time of the last batch if it ends the segment, else 0
}

// FindRecent returns the batch that holds from and those after it, as far as they
// end at or before bound and fit maxBytes; the first may exceed maxBytes. It returns
// false if from is not recent. taken is the result of an earlier TakeRecent, or nil.
func (x *Index) FindRecent(taken *Recent, base, from, bound wire.Offset, maxBytes int64) (Run, bool) {
	recent := &x.recent
	if taken != nil && len(recent.newer) == 0 {
		recent = taken
	}
	at := func(i int) (int64, wire.Offset) {
		switch n := len(recent.older); {
		case i < n:
			return int64(recent.older[i].pos), base + wire.Offset(recent.older[i].rel)
		case i < n+len(recent.newer):
			p := recent.newer[i-n]
			return int64(p.pos), base + wire.Offset(p.rel)
		}
		return x.size, x.end
	}
	n := len(recent.older) + len(recent.newer)
	if n == 0 {
		return Run{}, false
	}
	pos, first := at(0)
	if from < first {
		return Run{}, false
	}
	i := sort.Search(n, func(i int) bool { _, o := at(i); return o > from }) - 1
	pos, first = at(i)
	r := Run{First: first, Next: from}
	if _, next := at(i + 1); next > bound {
		return r, true
	}
	k := sort.Search(n-i-1, func(k int) bool { p, o := at(i + 2 + k); return o > bound || p-pos > maxBytes })
	end, next := at(i + 1 + k)
	r.Off, r.Len, r.Next = pos, end-pos, next
	if next == x.end {
		r.Appended = x.maxAppend
	}
	return r, true
}
