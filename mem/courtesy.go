package mem

import "time"

const (
	longYield  = 2 * time.Millisecond   // who keeps the processor for so long had more to do than answer
	yieldRate  = 100 * time.Millisecond // of each second may be lost to those,
	yieldBurst = 200 * time.Millisecond // and so much at once
)

// A courtesy bounds the time that a process loses by letting others go first. Any
// goroutine may use it.
type courtesy struct{ lost *Bucket }

func newCourtesy() courtesy { return courtesy{NewBucket(int64(yieldRate), int64(yieldBurst))} }

// give calls yield unless too much was lost lately.
func (c courtesy) give(now func() Now, yield func()) {
	before := now()
	if c.lost.Wait(before) > 0 {
		return
	}
	yield()
	if after := now(); after.Mono-before.Mono >= longYield {
		c.lost.Take(after, int64(min(after.Mono-before.Mono, yieldBurst))) // longer, and the process was stopped
	}
}
