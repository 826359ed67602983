package clustertime

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
)

// maxSlewBackMillis is the longest step back that the machine's time makes up by running slower.
const maxSlewBackMillis = 60 * 1000

// A machineClock smooths small changes of the system clock. Unlike mem.Clock it shows a
// step at once, since only the comparison with other brokers can tell whether that is right.
type machineClock struct {
	mono   func() time.Duration
	system func() time.Time

	// The wall time changes once a millisecond, so readers share it without a lock.
	wall      atomic.Int64
	wallUntil atomic.Int64 // monotonic time up to which wall is current

	mu    sync.Mutex
	stamp *mem.StampClock
}

// Machine returns the source for New, given the monotonic and the system clock. It is
// safe for concurrent use.
func Machine(mono func() time.Duration, system func() time.Time) func() mem.Now {
	c := &machineClock{mono: mono, system: system, stamp: mem.NewStampClock(mono(), system().UnixMilli())}
	c.refresh()
	return c.now
}

func (c *machineClock) now() mem.Now {
	mono := c.mono()
	switch stale := mono - time.Duration(c.wallUntil.Load()); {
	case stale < 0:
	case stale >= time.Millisecond:
		c.mu.Lock()
		mono = c.refresh()
		c.mu.Unlock()
	case c.mu.TryLock(): // otherwise another reader is refreshing it
		mono = c.refresh()
		c.mu.Unlock()
	}
	return mem.Now{Mono: mono, Wall: c.wall.Load()}
}

// refresh returns the monotonic time of the new reading.
func (c *machineClock) refresh() time.Duration {
	system := c.system()
	mono := c.mono() // second, so that a stall between the two does not look like a step ahead
	wall, _ := c.stamp.Stamp(mono, system.UnixMilli())
	// To catch up by running faster would shorten every delay meanwhile.
	if step := system.UnixMilli() - wall; step > toleranceMillis || step < -maxSlewBackMillis {
		c.stamp = mem.NewStampClock(mono, system.UnixMilli())
		wall, _ = c.stamp.Stamp(mono, system.UnixMilli())
	}
	c.wall.Store(wall)
	c.wallUntil.Store(int64(mono + time.Millisecond - time.Duration(system.Nanosecond())%time.Millisecond))
	return mono
}
