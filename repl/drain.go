package repl

import (
	"time"

	"github.com/teralog/teralog/mem"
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
	drained := l.log.offsets.highWatermark == l.log.offsets.end && l.writer.unacked() == 0
	if drained || now.Mono >= l.drain.deadline || l.tracker.BelowMinimum() {
		l.drain.notify()
	}
}
