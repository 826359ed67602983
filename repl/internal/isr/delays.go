package isr

import (
	"time"

	"github.com/teralog/teralog/repl/internal/sched"
)

// Delays holds how long records took to reach one broker, over all partitions that it follows.
type Delays struct {
	InSync  sched.Peak // where acknowledgements wait for it
	Outside sched.Peak // where it is outside the ISR, but has caught up before
}

// recordDelay records the age of the records that f is copying, or has just copied. Outside
// the ISR only progress counts, so that one stuck replica does not make its broker look slow.
func (f *Follower) recordDelay(now time.Duration) {
	advanced := f.counted > f.measured
	f.measured = f.counted
	switch {
	case f.Delays == nil || f.current || !f.Connected || f.targetAt == longAgo:
	case f.InSync:
		f.Delays.InSync.Record(now - f.targetAt)
	case advanced && f.caughtUp != longAgo:
		f.Delays.Outside.Record(now - f.targetAt)
	}
}
