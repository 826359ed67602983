package clustersim

import (
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/repl"
)

// retransmitAfter is TCP's shortest retransmission timeout. It doubles with each further loss.
const retransmitAfter = 200 * time.Millisecond

// A handicap slows a machine down without stopping it. Only its traffic with other brokers is affected.
type handicap struct {
	lossPercent int           // of the messages in each direction
	bandwidth   int           // bytes per second in each direction, shared by all connections; 0: no limit
	fair        bool          // small messages pass the queue for that bandwidth
	distance    time.Duration // one way
	flushEvery  time.Duration // flushes end only this often
	stutters    bool          // the process is paused for 0.55 s in every 0.65 s
	hung        bool          // no flush ends, and the metadata loop stops at its next write

	sendsUntil, receivesUntil time.Duration // when the queues for the bandwidth are empty
	nextFlush, lastFlush      time.Duration
	lastEntry                 uint64 // of the metadata log when the disk hung
}

// slowDown replaces the machine's handicap.
func (n *node) slowDown(h handicap) {
	if h.hung {
		h.lastEntry = uint64(n.process.b.Quorum().Last)
	}
	n.handicap, n.slowed = h, n.slowed || h != handicap{}
	n.stutter()
}

func (n *node) stutter() {
	if !n.handicap.stutters {
		return
	}
	n.c.After(650*time.Millisecond, n.stutter)
	if p := n.process; p != nil && !p.paused {
		p.paused = true
		n.c.After(550*time.Millisecond, func() {
			p.paused = false
			n.c.net.resumeNetwork()
		})
	}
}

// withholds reports whether the disk keeps a step from happening now.
func (p *process) withholds(s broker.Step) bool {
	h, now := &p.handicap, p.c.Now.Mono
	switch {
	case s.Kind == broker.StepCoord:
		return h.hung && uint64(p.b.Quorum().Last) > h.lastEntry
	case s.Kind != broker.StepSet:
		return false
	case s.Set.Kind != repl.StepFlushDone:
		return h.hung && s.Set.Kind == repl.StepTidy
	case now >= h.nextFlush:
		h.lastFlush, h.nextFlush = now, now+h.flushEvery
	}
	return h.hung || now > h.lastFlush
}

// hindrance returns by how much the handicaps of both ends delay a message of that many bytes.
func (p *pipe) hindrance(bytes int) (delay time.Duration) {
	if p.from == clientHost || p.to == clientHost || p.from == p.to {
		return 0
	}
	c := p.c
	from, to := &c.node(p.from).handicap, &c.node(p.to).handicap
	loss := max(from.lossPercent, to.lossPercent)
	for wait := retransmitAfter; loss > 0 && c.Rand("packet loss").IntN(100) < loss; wait *= 2 {
		delay += wait
	}
	queued := max(from.enqueue(&from.sendsUntil, bytes, c.Now.Mono), to.enqueue(&to.receivesUntil, bytes, c.Now.Mono))
	return delay + queued + max(from.distance, to.distance)
}

func (h *handicap) enqueue(busyUntil *time.Duration, bytes int, now time.Duration) time.Duration {
	if h.bandwidth == 0 || h.fair && bytes < 512 {
		return 0
	}
	*busyUntil = max(*busyUntil, now) + time.Duration(bytes)*time.Second/time.Duration(h.bandwidth)
	return *busyUntil - now
}

// slowBroker gives one broker a handicap until the faults end, and returns around the time
// of its demotion, so that the other faults meet every stage of that.
func (inj *injector) slowBroker() {
	c := inj.c
	all := []handicap{lossy, stuttering, slowDisk, {bandwidth: 16 << 10}}
	n, kind := c.anyNode("slow broker"), c.Rand("slow broker").IntN(len(all))
	c.Note("slow broker", int64(n.id), int64(kind))
	n.slowDown(all[kind])
	c.Run(c.Now.Mono + c.Between("slow broker", 4*time.Second, 7*time.Second))
	if c.Violation == "" && c.image.Demotion(n.id).Slow {
		c.Count("faults with a demoted slow broker")
	}
}

// failedBySlowness reports whether a handicap has made the broker look failed, not just slow.
func (n *node) failedBySlowness() bool {
	m := n.c.image.Demotion(n.id)
	m.Slow = false
	return n.slowed && (!n.c.image.Broker(n.id).Active() || !m.IsZero())
}
