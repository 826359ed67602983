package mem

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// A Clock reads the machine's clocks. It is made once per process, by whoever
// runs the loops, and everything else is told its Now.
//
// All methods may be called from any goroutine.
type Clock struct {
	start  time.Time
	source *func() Now // if set, it replaces all other fields; a pointer keeps Clock comparable

	// The wall time changes once a millisecond, so readers share it without a lock.
	wall      atomic.Int64
	wallUntil atomic.Int64 // monotonic time up to which wall is current

	mu    sync.Mutex
	stamp *StampClock
	steps uint64
}

// NewClock returns a clock whose Mono starts at 0 now and whose Wall is the
// machine's.
func NewClock() *Clock {
	start := time.Now()
	c := &Clock{start: start, stamp: NewStampClock(0, start.UnixMilli())}
	c.wall.Store(start.UnixMilli())
	return c
}

// ClockOf returns a clock that reads now, which must be safe for concurrent use.
func ClockOf(now func() Now) *Clock { return &Clock{source: &now} }

// Now reads the clocks. Later calls never return an earlier Mono, nor an
// earlier Wall unless the clock steps.
func (c *Clock) Now() Now {
	if c.source != nil {
		return (*c.source)()
	}
	mono := time.Since(c.start)
	switch stale := mono - time.Duration(c.wallUntil.Load()); {
	case stale < 0:
	case stale >= time.Millisecond:
		c.mu.Lock()
		c.refresh()
		c.mu.Unlock()
	case c.mu.TryLock(): // otherwise another reader is refreshing it
		c.refresh()
		c.mu.Unlock()
	}
	return Now{Mono: mono, Wall: c.wall.Load()}
}

func (c *Clock) refresh() {
	t := time.Now() // read under the lock, so that readings are stamped in order
	mono := t.Sub(c.start)
	wall, stepped := c.stamp.Stamp(mono, t.UnixMilli())
	if stepped {
		c.steps++
	}
	c.wall.Store(wall)
	c.wallUntil.Store(int64(mono + time.Millisecond - c.stamp.stamp%time.Millisecond))
}

// Stepped returns how many times Wall stepped to the machine's clock instead
// of being slewed to it: an event worth a line in the log.
func (c *Clock) Stepped() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.steps
}

// TrimPools calls Trim of each every ten seconds, until ctx ends.
func TrimPools(ctx context.Context, pools []*Pool) {
	tick := time.NewTicker(trimEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			for _, p := range pools {
				p.Trim()
			}
		case <-ctx.Done():
			return
		}
	}
}

const trimEvery = 10 * time.Second
