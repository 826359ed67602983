package sched

import (
	"sync/atomic"
	"time"
)

// A Peak holds the longest duration recorded since the last Take. Most calls of Record
// only read it, so the event loops of all partitions can share one.
type Peak struct{ longest atomic.Int64 }

// Record adds a duration, which counts as at least a nanosecond.
func (p *Peak) Record(d time.Duration) {
	n := int64(max(d, 1))
	for old := p.longest.Load(); n > old && !p.longest.CompareAndSwap(old, n); {
		old = p.longest.Load()
	}
}

// Take returns the longest duration, or 0 if none was recorded, and starts afresh.
func (p *Peak) Take() time.Duration { return time.Duration(p.longest.Swap(0)) }
