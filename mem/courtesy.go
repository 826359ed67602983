package mem

import (
	"sync/atomic"
	"time"
)

const (
	longYield  = 2 * time.Millisecond   // who keeps the processor for so long had more to do than answer
	rareYield  = 16                     // one long yield behind so many short ones is chance
	yieldRate  = 100 * time.Millisecond // of each second may be lost to the others,
	yieldBurst = 200 * time.Millisecond // and so much at once
)

// A courtesy bounds the time that a process loses by letting others go first. Any
// goroutine may use it.
type courtesy struct {
	lost  *Bucket
	short atomic.Int64 // yields that no long one was set against yet, some hundred at most
}

func newCourtesy() *courtesy { return &courtesy{lost: NewBucket(int64(yieldRate), int64(yieldBurst))} }

// give calls yield unless too much was lost lately. Among a process's own busy threads
// one yield in a hundred is long, beside a program that never rests one in four.
func (c *courtesy) give(now func() Now, yield func()) {
	before := now()
	if c.lost.Wait(before) > 0 {
		return
	}
	yield()
	after := now()
	switch took, short := after.Mono-before.Mono, c.short.Load(); {
	case took < longYield:
		c.short.Store(min(short+1, 32*rareYield)) // a count lost to a race does not matter
	case short >= rareYield:
		c.short.Store(short - rareYield)
	default:
		c.lost.Take(after, int64(min(took, yieldBurst))) // longer, and the process was stopped
	}
}
