package audit

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

const (
	// A window reaches reachFactor times as far ahead as its caller has come in about
	// a second, and at least minReach offsets.
	reachFactor, minReach = 4, 256
	// windowsPerPartition allows for groups at different offsets that share a user and a host.
	windowsPerPartition = 4
)

// A window is a range of offsets in a notice. It moves along with its caller, and ends a few
// seconds ahead, since its record would otherwise match all that is ever written to the partition.
type window struct {
	dataplane.OffsetRange // as in the open batch

	durable wire.Offset     // the last offset that a durable notice has
	renewal *transport.Gate // opens once that is Last; nil if no sync is awaited

	lowest, highest wire.Offset // accessed during the open batch; highest is -1 if none
	usedAt          time.Duration
}

// windows holds those of one notice, by partition.
type windows map[int32][]*window

// find returns the window that an access belongs to, or nil. A writer skips the records of others.
func (all windows) find(r dataplane.OffsetRange, writer bool) (best *window) {
	for _, w := range all[r.Partition] {
		if w.First <= r.First && (writer || r.First <= w.Last+1) && (best == nil || w.Last > best.Last) {
			best = w
		}
	}
	return best
}

// add returns an empty window at r, or nil if the partition has too many.
func (all *windows) add(r dataplane.OffsetRange) *window {
	if *all == nil {
		*all = windows{}
	}
	if len((*all)[r.Partition]) == windowsPerPartition {
		return nil
	}
	r.Last = r.First - 1
	w := &window{OffsetRange: r, durable: r.Last, highest: -1}
	(*all)[r.Partition] = append((*all)[r.Partition], w)
	return w
}

// use notes an access that begins at First or later, and reports whether a durable notice has it.
// If renew is set, the caller must log the window and set its renewal.
func (w *window) use(r dataplane.OffsetRange, now time.Duration) (durable, renew bool) {
	w.settle()
	if w.highest < 0 {
		w.lowest = r.First
	}
	w.lowest, w.highest, w.usedAt = min(w.lowest, r.First), max(w.highest, r.Last), now
	if passed := r.Last - w.First + 1; r.Last+passed/2 >= w.Last {
		w.Last, renew = r.Last+reach(passed), true
	}
	return r.Last <= w.durable, renew || w.renewal == nil && w.durable < w.Last
}

func reach(passed wire.Offset) wire.Offset { return max(minReach, reachFactor*passed) }

// settle takes the result of a renewal that has ended.
func (w *window) settle() {
	if w.renewal != nil && w.renewal.Latch() == nil {
		if w.renewal.Err() == nil {
			w.durable = w.Last
		}
		w.renewal = nil
	}
}

// advance moves the windows for a new batch, drops the idle ones, and returns the others by partition.
// nextSync returns the gate that opens once they are durable.
func (all windows) advance(now time.Duration, nextSync func() *transport.Gate) (ranges []dataplane.OffsetRange) {
	for _, partition := range slices.Sorted(maps.Keys(all)) {
		all[partition] = slices.DeleteFunc(all[partition], func(w *window) bool { return now-w.usedAt > noticeLifetime })
		for _, w := range all[partition] {
			if w.highest >= 0 {
				w.settle()
				// Half the way since the previous batch is the pace of a caller that has come only once in this one.
				passed := max(w.highest-w.lowest+1, (w.highest-w.First)/2)
				w.First, w.Last = w.lowest, w.highest+reach(passed)
				w.durable, w.renewal, w.highest = min(w.durable, w.Last), nextSync(), -1
			}
			ranges = append(ranges, w.OffsetRange)
		}
		if len(all[partition]) == 0 {
			delete(all, partition)
		}
	}
	return ranges
}
