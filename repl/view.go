package repl

import (
	"time"

	"github.com/teralog/teralog/repl/internal/fetch"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A View is an immutable snapshot of a partition.
type View struct {
	Epoch     wire.Epoch    // the current leader epoch
	Start     wire.Offset   // the first offset kept
	Stable    wire.Offset   // the bound of consumers that read committed transactions only
	Committed wire.Offset   // the high watermark: the bound of consumers
	End       wire.Offset   // of the log, exclusive
	Flushed   wire.Offset   // below it everything is on this node's disk
	Oldest    time.Duration // when the first byte not on the disk was appended, on the monotonic clock; meaningless if Flushed is End
	Log       *storage.View // shared with older Views while the log is unchanged
	// Err is not nil if the partition is offline or gone, and says why: OFFLINE,
	// SHUTTING_DOWN, NOT_LEADER. Nothing at or beyond Bound may be read then.
	Err error
	// Reads says that the disk has failed for writes but can still be read.
	Reads bool

	Leading      bool        // this node leads the partition in Epoch
	EpochStart   wire.Offset // the log end when that epoch began
	CleanedByAll wire.Offset // every assigned replica has compacted the log below

	sealed       bool        // Settings.Sealed is in effect
	contested    bool        // see leader.contested
	incomplete   bool        // see repair.Repairer.Incomplete
	rewriteEpoch wire.Epoch  // the newest that gave up committed records; 0: none
	deferFrom    wire.Offset // see peer.ReplicaResult
	flushAwaited wire.Offset // see txnFlushes.awaited
}

// Ready reports whether this node leads and knows the high watermark. Before
// that, the previous leader may have shown consumers more than Committed. A leader
// is not ready either while its producer state awaits a repair.
func (v *View) Ready() bool { return v.Leading && v.Committed >= v.EpochStart && !v.incomplete }

// MayLack reports whether committed records of an earlier epoch may exist that this
// leader does not have. A successor can commit them if this leader was deposed
// before its followers had truncated their logs.
func (v *View) MayLack(e wire.Epoch) bool { return v.contested && v.rewriteEpoch <= e && e < v.Epoch }

// Bound returns the offset below which consumers may read: Committed, while the
// partition is online. After a write failure it covers only flushed records, because
// the others may exist only in the page cache.
func (v *View) Bound() wire.Offset {
	switch {
	case v.Err == nil:
		return v.Committed
	case v.Reads:
		return min(v.Committed, v.Flushed)
	}
	return v.Start
}

// Final reports whether the log is complete: it refuses writes, is committed, has no
// open transaction, and no replica that could lead next has a longer one.
func (v *View) Final() bool {
	return v.sealed && v.Err == nil && v.Ready() && v.Stable == v.End && !v.MayLack(v.Epoch-1)
}

// forFetch returns what other replicas are served from.
func (v *View) forFetch() fetch.View {
	return fetch.View{
		Log:           v.Log,
		Start:         v.Start,
		HighWatermark: v.Committed,
		End:           v.End,
		CleanedByAll:  v.CleanedByAll,
		DeferFrom:     v.deferFrom,
		FlushAwaited:  v.flushAwaited,
		Epoch:         v.Epoch,
		Leading:       v.Leading,
		Err:           v.Err,
		Rewritten:     v.rewriteEpoch > 0,
	}
}
