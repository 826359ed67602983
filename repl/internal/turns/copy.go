package turns

import (
	"cmp"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/wire"
)

const (
	// patience is how long a turn lasts without a gain on the leader.
	patience = 10 * time.Second
	// stuckAfter is how long a copy's turns may bring no gain before it counts as stuck.
	stuckAfter = time.Minute
	// refreshEvery is how often a waiting copy gets one result, which says what retention has deleted.
	refreshEvery = time.Hour
)

// A Loop is a partition's event loop.
type Loop interface {
	// Wake causes an iteration on another goroutine, which must call Copy.Update.
	Wake()
}

// A Copy is one replica's claim to turns. Its event loop owns it, but any goroutine may call Waiting and Stuck.
type Copy struct {
	queue   *Queue
	loop    Loop
	stalled *atomic.Bool // of its disk
	place                // written under the queue's mutex

	waiting   atomic.Bool  // likewise
	fruitless atomic.Int64 // the duration of the turns that have passed since the last lasting gain

	since, deadline time.Duration // of the turn or its last gain; the deadline is 0 without a turn
	lag             wire.Offset   // what a gain must stay below; 0: unknown
	began           time.Duration // of the turn
	best            wire.Offset   // the lag at the last lasting gain, or the first; 0: unknown
	bestReset       bool          // by a long wait, since the last series of gains
	waitingSince    time.Duration
	resumed         bool // a turn has ended since its last result

	refreshAt  time.Duration // 0 unless it waits
	refreshing bool          // that time has come, and no result yet
}

// NewCopy returns a copy of class None.
func (q *Queue) NewCopy(loop Loop, stalled *atomic.Bool) *Copy {
	return &Copy{queue: q, loop: loop, stalled: stalled}
}

// Update takes in the replica's state, and reports whether it may fetch. A copy keeps its
// seniority through changes of class and leader.
func (c *Copy) Update(class Class, leader wire.NodeID, now time.Duration) bool {
	if class == None && c.class == None {
		return true
	}
	to := place{class, leader, c.number}
	if c.deadline != 0 && now >= c.deadline {
		c.fruitless.Add(int64(c.deadline - c.since))
		c.deadline, c.resumed = 0, true
		to.number = 0
	}
	if to.number == 0 {
		to.number = c.queue.arrivals.Add(1)
	}
	if to != c.place {
		c.queue.move(c, to)
	}
	switch {
	case class == None || class == Exempt:
		c.deadline, c.lag, c.best, c.bestReset = 0, 0, 0, false
		c.fruitless.Store(0)
	case c.Waiting():
		if c.refreshAt == 0 {
			c.waitingSince = now
		}
		c.deadline, c.resumed = 0, true
		return c.refreshes(now)
	case c.deadline == 0:
		// After a long wait its old best may be far out of reach. Forgetting it each time would make any leap a lasting gain.
		if c.refreshAt != 0 && now-c.waitingSince >= stuckAfter && c.best != 0 && !c.bestReset {
			c.best, c.bestReset = 0, true
		}
		c.began, c.since, c.deadline = now, now, now+patience
	}
	c.refreshAt, c.refreshing = 0, false
	return true
}

// refreshes reports whether a waiting copy may fetch all the same.
func (c *Copy) refreshes(now time.Duration) bool {
	if now >= c.refreshAt {
		c.refreshing = c.refreshAt != 0
		c.refreshAt = now + refreshEvery
	}
	return c.refreshing
}

// Appended notes a result after which the replica lacks so many committed offsets.
func (c *Copy) Appended(lag wire.Offset, now time.Duration) {
	c.refreshing = false
	gained := lag < c.lag
	if gained || c.resumed || c.lag == 0 { // what was written during a wait does not count against the copy
		c.lag, c.resumed = lag, false
	}
	c.best = cmp.Or(c.best, lag)
	if !gained || c.deadline == 0 {
		return
	}
	// A copy that is too slow still leaps over what compaction or retention removes. So a
	// gain lasts only if it is the best so far, or one of a series that has kept the turn.
	if series := now-c.began >= 2*patience; lag < c.best || series {
		c.best, c.bestReset = lag, c.bestReset && !series
		c.fruitless.Store(0)
	} else {
		c.fruitless.Add(int64(now - c.since))
	}
	c.since, c.deadline = now, now+patience
}

// Failed ends the turn at retryAt, after a result that the replica could not use.
func (c *Copy) Failed(retryAt time.Duration) {
	c.deadline = min(c.deadline, retryAt)
	c.refreshing = false
}

// Deadline returns when Update must be called again, or 0.
func (c *Copy) Deadline() time.Duration { return cmp.Or(c.deadline, c.refreshAt) }

// Waiting reports whether the copy waits for a turn.
func (c *Copy) Waiting() bool { return c.waiting.Load() }

// Stuck reports whether the copy has long had turns without gaining on its leader. Waiting does not count.
func (c *Copy) Stuck() bool { return time.Duration(c.fruitless.Load()) >= stuckAfter }
