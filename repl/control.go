package repl

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/mem"
)

// A controlQueue carries completions to a partition's turn: fetch results, ends
// of jobs, responses of the controller. They bypass the mailbox, which producers
// can fill. Each sender has one operation outstanding, which bounds the queue.
type controlQueue struct {
	pending atomic.Bool

	mu     sync.Mutex
	calls  []func(mem.Now)
	closed bool
}

func (q *controlQueue) push(f func(mem.Now)) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.calls = append(q.calls, f)
		q.pending.Store(true)
	}
	return !q.closed
}

func (q *controlQueue) pop() func(mem.Now) {
	q.mu.Lock()
	defer q.mu.Unlock()
	f := q.calls[0]
	q.calls = slices.Delete(q.calls, 0, 1)
	q.pending.Store(len(q.calls) > 0)
	return f
}

// run makes the queued calls. Only the holder of the turn calls it.
func (q *controlQueue) run(now mem.Now) {
	for q.pending.Load() {
		q.pop()(now)
	}
}

// close makes the last calls and refuses later ones.
func (q *controlQueue) close(now mem.Now) {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.run(now)
}

// post runs f in the partition's turn, even if it is offline. It returns false,
// and f never runs, if the partition is closed.
func (p *Partition) post(f func(mem.Now)) bool {
	ok := p.control.push(f)
	if ok {
		p.poke()
	}
	return ok
}

// poke is nudge, but turns an idle partition on the calling goroutine.
func (p *Partition) poke() {
	if !p.ask(nil) {
		p.tell()
	}
}

// withLog runs f in the partition's turn once no job owns the log. If err is not
// nil the partition is offline and f must not touch the log. withLog returns
// false, and f never runs, if the partition is closed.
func (p *Partition) withLog(f func(now mem.Now, err error)) bool {
	return p.post(func(now mem.Now) {
		if p.job.ownsLog && p.down == nil {
			p.job.deferred = append(p.job.deferred, f)
			return
		}
		f(now, p.down)
	})
}
