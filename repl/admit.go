package repl

import (
	"time"

	"github.com/teralog/teralog/mem"
)

// Admit returns nil if a write may be produced now. Its errors are definite: BUSY
// while the queue is nearly full, DISK_SLOW while the disk is too slow or over its
// dirty limit. Without Admit, a full queue refuses arbitrary writes. On a healthy
// partition it costs a few atomic loads.
func (p *Partition) Admit(now mem.Now) error {
	c := &p.set.config
	if wait := p.dir.slowWrites.Admit(&c.slowRule, now, int64(p.dir.disk.Delay())); wait > 0 {
		e := *errDiskSlow
		e.RetryAfter = wait
		return &e
	}
	if p.dir.flusher.OverDirtyLimit() {
		return errDirty
	}
	bytes, tasks := p.loop.inbox.bytes.Load(), int(p.loop.inbox.length.Load())
	if bytes < c.QueueBytes/2 && tasks < c.QueueLimit/2 && p.loop.pressure.Closed() {
		return nil
	}
	fill := max(bytes*100/c.QueueBytes, int64(tasks)*100/int64(c.QueueLimit))
	if wait := p.loop.pressure.Admit(&queueRule, now, fill); wait > 0 {
		e := *errQueueFull
		e.RetryAfter = wait
		return &e
	}
	return nil
}

// queueRule applies to the percentage of a queue in use. Its times are short,
// because a full queue holds less than a second's work and soon runs empty.
var queueRule = mem.BreakerRule{Open: 80, Close: 20, Hold: 50 * time.Millisecond, Probe: time.Millisecond}

// slowRule applies to the age of a directory's oldest running append or flush.
func slowRule(refuseAfter time.Duration) mem.BreakerRule {
	return mem.BreakerRule{Open: int64(refuseAfter), Close: int64(refuseAfter / 4), Hold: refuseAfter, Probe: refuseAfter / 10}
}
