package repl

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/isr"
)

// A drain stops writes so that leadership can move without failing any.
type drain struct {
	on       bool          // writes are refused, also after done was called
	deadline time.Duration // for done; 0 once it is called
	done     func()        // nil once called
}

// Drain makes the leader refuse new writes with NOT_LEADER until the next leader
// epoch or Resume. done is called once, when everything appended is committed
// and acknowledged, after timeout, or when that cannot happen. It must not block.
func (p *Partition) Drain(timeout time.Duration, done func()) {
	accepted := p.loop.Post(func(now mem.Now) {
		p.leader.drain.end()
		if !p.role.leading || p.loop.Err() != nil {
			done()
			return
		}
		p.leader.drain = drain{on: true, deadline: now.Mono + timeout, done: done}
	})
	if !accepted {
		done()
	}
}

// Resume ends a Drain after which leadership did not move.
func (p *Partition) Resume() { p.loop.Post(func(mem.Now) { p.leader.drain.end() }) }

// end admits writes again.
func (d *drain) end() {
	d.on = false
	d.notify()
}

func (d *drain) notify() {
	if done := d.done; done != nil {
		d.done, d.deadline = nil, 0
		done()
	}
}

// checkDrain notifies the caller of Drain when further waiting is pointless.
func (l *leader) checkDrain(now mem.Now) {
	if l.drain.done == nil {
		return
	}
	l.mu.Lock()
	drained := l.drained()
	l.mu.Unlock()
	if drained || now.Mono >= l.drain.deadline {
		l.drain.notify()
	}
}

// drained reports whether any in-sync replica could take over without losing or failing
// a write. Below the minimum ISR nothing commits, but acks=1 is still acknowledged. It needs l.mu.
func (l *leader) drained() bool {
	end := l.log.offsets.end
	if !l.tracker.BelowMinimum() {
		return l.log.offsets.highWatermark == end && l.writer.unacked() == 0
	}
	return !slices.ContainsFunc(l.tracker.Followers, func(f isr.Follower) bool { return f.InSync && f.Position.End < end })
}
