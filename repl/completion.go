package repl

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
)

// A completionQueue carries results to an event loop: fetched batches, finished
// jobs, responses of the controller. They bypass the task queue, which producers
// can fill. Each sender has one operation outstanding, which bounds the queue.
type completionQueue struct {
	pending atomic.Bool // calls is not empty; written under mu

	mu     sync.Mutex
	calls  []func(mem.Now)
	closed bool
}

// push queues f, or returns false if the queue is closed.
func (q *completionQueue) push(f func(mem.Now)) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.calls = append(q.calls, f)
		q.pending.Store(true)
	}
	return !q.closed
}

func (q *completionQueue) pop() func(mem.Now) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.calls[0]
	q.calls = slices.Delete(q.calls, 0, 1)
	q.pending.Store(len(q.calls) > 0)
	return f
}

// run makes the queued calls. Only the loop's owner calls it.
func (q *completionQueue) run(now mem.Now) {
	for q.pending.Load() {
		q.pop()(now)
	}
}

// close makes the last calls and refuses later ones.
func (q *completionQueue) close(now mem.Now) {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.run(now)
}
