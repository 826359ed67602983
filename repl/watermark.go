package repl

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// offsets are the watermarks of one partition. All but start are exclusive upper bounds.
type offsets struct {
	start         wire.Offset // the first offset kept
	stable        wire.Offset // no transaction is open below
	highWatermark wire.Offset // every in-sync replica has the records below
	flushed       wire.Offset // this node's disk has the records below
	end           wire.Offset // of the local log
}

// check panics if the offsets are out of order. It is called wherever one moves.
func (o offsets) check() {
	if o.start > o.stable || o.stable > o.highWatermark || o.highWatermark > o.end || o.flushed > o.end {
		panic(fmt.Sprintf("BUG: want start %d ≤ stable %d ≤ high watermark %d ≤ end %d and flushed %d ≤ end",
			o.start, o.stable, o.highWatermark, o.end, o.flushed))
	}
}

// after returns the offsets that follow o, given the local log and the offsets that
// count for the in-sync replicas. The caller lowers stable for open transactions.
func (o offsets) after(start, flushed, end wire.Offset, counted ...wire.Offset) offsets {
	next := offsets{start: start, flushed: flushed, end: end}
	next.highWatermark = committed(o.highWatermark, counted)
	next.stable = next.highWatermark
	next.check()
	return next
}

// committed returns the offset below which every in-sync replica counts. It
// never falls: a replica that lost its tail may rejoin the set only after it
// has caught up to the old value again.
func committed(old wire.Offset, counted []wire.Offset) wire.Offset {
	if len(counted) == 0 {
		return old
	}
	return max(old, slices.Min(counted))
}

// A volume estimates the bytes below the high watermark, for fetches that wait
// for a minimum. It is exact whenever the whole log is committed.
type volume struct {
	committed int64 // rises with every rise of the high watermark
	written   int64 // the part of flush.State.Written that is counted
}

// advance notes that the high watermark rose from old, assuming records of equal size.
func (v *volume) advance(old wire.Offset, o offsets, written int64) {
	n := int64(float64(written-v.written) * (float64(o.highWatermark-old) / float64(o.end-old)))
	v.written += n
	v.committed += max(n, 1)
}
