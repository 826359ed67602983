package clustertime

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A Clock is one broker's cluster time. It is safe for concurrent use.
type Clock struct {
	machine func() mem.Now
	current atomic.Pointer[adjustment]

	mu        sync.Mutex
	agreement agreement
	stepped   int64 // ms by which the time has stepped since the last TakeStep
	saved     state // what the file holds
}

// An adjustment turns the machine's time into the cluster time until that clock steps.
type adjustment struct {
	origin, correction int64
	gaps               []mem.Gap
}

// New returns a clock that shows the machine's time until it learns more.
func New(machine func() mem.Now) *Clock {
	origin := originOf(machine())
	c := &Clock{machine: machine, agreement: agreement{origin: origin, samples: map[wire.NodeID]sample{}}}
	c.current.Store(&adjustment{origin: origin})
	return c
}

// Now returns the cluster time. It takes a lock only if the machine's clock has stepped.
func (c *Clock) Now() mem.Now {
	adj, now := c.current.Load(), c.machine()
	if distance(originOf(now), adj.origin) > toleranceMillis {
		c.mu.Lock()
		now = c.update()
		adj = c.current.Load()
		c.mu.Unlock()
	}
	return mem.Now{Mono: now.Mono, Wall: now.Wall + adj.correction, Gaps: &adj.gaps}
}

// DelayStart returns the time from which a relative delay counts, given the cluster time at
// which any broker accepted it. That is later if clocks had stepped ahead by then and the
// cluster time had not. For up to ten seconds after a step the start is not known, and the
// caller must try again. It takes a lock, so call it once per batch.
func (c *Clock) DelayStart(accepted int64) (start int64, known bool) {
	now := c.Now() // notices a step
	c.mu.Lock()
	defer c.mu.Unlock()
	a := &c.agreement
	if a.peers > 0 && !a.steps.wasSteady(accepted) { // a single broker takes each step at once
		accepted = max(a.steps.skipGaps(accepted, a.gaps), a.steps.skipStart(accepted))
	}
	return a.steps.delayStart(now.Mono, accepted)
}

// Latest returns the latest time that may be the true one, in Unix milliseconds. The cluster time
// is behind it where the clocks contradict each other, while a step ahead waits, and after a step
// back, which may be the fault. It takes a lock.
func (c *Clock) Latest() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.agreement.latest(c.machine())
}

// NotBefore takes a time, in Unix milliseconds, that is known to have passed. It affects only Latest.
func (c *Clock) NotBefore(passed int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.agreement.notePassed(c.machine(), passed)
}

// update publishes a new adjustment, and returns the machine's time that it is based on.
func (c *Clock) update() mem.Now {
	a, now := &c.agreement, c.machine()
	before := a.continued(now)
	gaps := a.update(now)
	if step := a.continued(now) - before; a.settled && distance(step, 0) > minGapMillis {
		c.stepped += step
	}
	c.current.Store(&adjustment{a.origin, a.correction, gaps})
	return now
}

// Tick compares the clocks, given the number of other brokers in the metadata. A member
// of a cluster calls it about as often as heartbeats arrive.
func (c *Clock) Tick(peers int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.agreement.peers = peers
	c.update()
}

// Observe takes a peer's reading, which has travelled for at most delay.
func (c *Clock) Observe(other wire.NodeID, r peer.ClockReading, delay time.Duration) {
	if delay > sampleLifetime {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	r.Gaps = slices.Clone(r.Gaps[max(len(r.Gaps)-maxGaps, 0):])
	now := c.machine()
	c.agreement.observe(now, other, sample{r, now.Mono, delay})
	if !c.agreement.settled { // this broker may become the controller at any moment
		c.update()
	}
}

// Reading returns what to tell a peer.
func (c *Clock) Reading() peer.ClockReading {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.agreement.reading(c.machine())
}

// TrySettle ends the start of the clock if the peers heard so far decide the time, or
// number at least minPeers, or are all. It returns whether it did.
func (c *Clock) TrySettle(minPeers int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.update()
	return c.agreement.maybeSettle(c.machine(), minPeers)
}

// Settled reports whether TrySettle has succeeded.
func (c *Clock) Settled() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.agreement.settled
}

// TakeStep returns by how much the time has jumped since the last call.
func (c *Clock) TakeStep() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	step := c.stepped
	c.stepped = 0
	return time.Duration(step) * time.Millisecond
}
