package mem

import (
	"sync"
	"time"
)

// Among a process's own busy threads one yield in a hundred is long, beside a program
// that never rests one in four.
const (
	longYield  = 2 * time.Millisecond   // who keeps the processor for so long had more to do than answer
	yieldRound = 128                    // of so many yields
	manyLong   = 16                     // so many long ones are too many,
	yieldPause = 500 * time.Millisecond // and there are none for so long
)

// A courtesy bounds the time that a process loses by letting others go first. It
// pauses for all threads and goes on for all: one that yields alone waits for the
// others, and would take them for strangers. Any goroutine may use it.
type courtesy struct {
	mu        sync.Mutex
	all, long int           // yields of this round
	paused    time.Duration // until then
}

// give calls yield unless too many were long lately.
func (c *courtesy) give(now func() time.Duration, yield func()) {
	before := now()
	c.mu.Lock()
	paused := before < c.paused
	c.mu.Unlock()
	if paused {
		return
	}
	yield()
	after := now()

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.all++; after-before >= longYield {
		c.long++
	}
	if c.long == manyLong {
		c.paused = after + yieldPause
	}
	if c.long == manyLong || c.all == yieldRound {
		c.all, c.long = 0, 0
	}
}
