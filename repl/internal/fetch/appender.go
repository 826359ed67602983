package fetch

import (
	"sync"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/sched"
)

const (
	// maxAppendTime is for how long a slow disk can hold up the replicas on other disks.
	maxAppendTime = 20 * time.Millisecond
	// appenderPause follows such a wait. Meanwhile each partition appends on its own goroutine.
	appenderPause = time.Second
)

// An appender appends a fetcher's small responses on one goroutine, for a node with several disks.
// If that goroutine is stuck, the appender abandons it and hands the remaining partitions to their own.
// It is safe for concurrent use.
type appender struct {
	rt       *sched.Runtime
	finished func()    // ends the hold that maybeStart has taken over
	watchdog mem.Timer // calls check

	mu          sync.Mutex
	queue       []reservation // from next on, each partition at most once
	next        int           // in queue
	running     uint64        // the number of the goroutine that serves queue; 0: none
	started     uint64        // goroutines so far
	deadline    time.Duration // of the running goroutine
	watched     bool          // watchdog is set
	pausedUntil time.Duration
}

// A reservation is an event loop that waits for Follower.Run.
type reservation struct {
	follower Follower
	bytes    int
}

// add queues a reserved loop. maybeStart must follow.
func (a *appender) add(f Follower, bytes int) {
	a.mu.Lock()
	paused := a.pausedUntil != 0 && a.rt.Mono() < a.pausedUntil
	if !paused {
		a.queue, a.pausedUntil = append(a.queue, reservation{f, bytes}), 0
	}
	a.mu.Unlock()
	if paused {
		f.Run(bytes, false)
	}
}

// maybeStart reports whether it has started to serve the queue. If so, finished is called once.
func (a *appender) maybeStart() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.queue) == 0 || a.running != 0 {
		return false
	}
	a.started++
	number := a.started
	a.running, a.deadline = number, a.rt.Mono()+maxAppendTime
	if !a.watched { // it is left to fire, which costs less than setting it for each response
		a.watched = true
		a.rt.Wheel.Set(&a.watchdog, a.deadline)
	}
	a.rt.Spawn(func() { a.serve(number) })
	return true
}

func (a *appender) serve(number uint64) {
	a.mu.Lock()
	for a.running == number && a.next < len(a.queue) {
		r := a.queue[a.next]
		a.next++
		a.mu.Unlock()
		r.follower.Run(r.bytes, true)
		a.mu.Lock()
	}
	abandoned := a.running != number
	if !abandoned {
		clear(a.queue)
		a.queue, a.next, a.running = a.queue[:0], 0, 0
	}
	a.mu.Unlock()
	if !abandoned {
		a.finished()
	}
}

// check abandons a goroutine that is overdue.
func (a *appender) check() {
	a.mu.Lock()
	now := a.rt.Mono()
	if a.watched = a.running != 0 && now < a.deadline; a.watched {
		a.rt.Wheel.Set(&a.watchdog, a.deadline)
	}
	if a.watched || a.running == 0 {
		a.mu.Unlock()
		return
	}
	rest := a.queue[a.next:]
	a.queue, a.next, a.running, a.pausedUntil = nil, 0, 0, now+appenderPause
	a.mu.Unlock()
	for _, r := range rest {
		r.follower.Run(r.bytes, false)
	}
	a.finished()
}
