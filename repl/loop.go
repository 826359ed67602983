package repl

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/checkpoint"
	"github.com/teralog/teralog/repl/internal/flush"
	"github.com/teralog/teralog/repl/internal/pending"
	"github.com/teralog/teralog/repl/internal/sched"
	"github.com/teralog/teralog/wire"
)

// A task is one entry of an event loop's queue. The zero task only causes an
// iteration, to pick up something stored elsewhere: a flush result, a completion, a
// failure. A full queue may drop it, since an iteration is then due anyway.
type task struct {
	writes  []Write
	bytes   int64 // of writes, charged to eventLoop.queuedBytes
	request *request
}

// A request is a rare task: a trim, or else a message of the checkpointer.
type request struct {
	trim    *pending.Trim
	message checkpoint.Message
}

// A handler does the work of an event loop. Partition is the implementation.
type handler interface {
	iterate(tasks []task, now mem.Now) (flushDue bool)
	afterIteration()
	goOffline(why error)
	quiesce() (idle bool)
	shutDown()
}

// An eventLoop decides which goroutine works on a partition. That goroutine is
// the loop's owner: it holds the turn of the queue. Any goroutine may call the
// methods, unless they say otherwise. The capitalized ones implement the Loop
// interfaces of the internal packages.
type eventLoop struct {
	rt      *sched.Runtime
	handler handler
	guard   *sched.Guard // for the partition's work outside the loop
	flush   *flush.Log   // started after an iteration that planned it
	onPush  func()       // set in a manual set

	queue       taskQueue
	queuedBytes *mem.Budget // of the batches in queue
	pressure    mem.Breaker // refuses writes while queue is nearly full
	completions completionQueue
	timer       mem.Timer // calls Wake

	started   sync.Once                  // starts the loop's own goroutine
	closing   atomic.Pointer[wire.Error] // why queue is closed; set once
	closeWake chan struct{}              // wakes that goroutine once queue is closed
	stopped   chan struct{}              // closed when it has ended

	// Owner only.
	err     error         // why the partition is offline; never cleared
	timerAt time.Duration // when timer fires; 0: it is not set
	scratch []task        // memory for the tasks of an inline iteration
}

func (l *eventLoop) init(rt *sched.Runtime, c *SetConfig, h handler, guard *sched.Guard, f *flush.Log) {
	*l = eventLoop{
		rt: rt, handler: h, guard: guard, flush: f,
		queue:       mem.NewQueue[task](c.QueueLimit),
		queuedBytes: mem.NewBudget(c.QueueBytes),
		closeWake:   make(chan struct{}, 1),
		stopped:     make(chan struct{}),
	}
	l.timer.F = l.Wake
}

// push queues t. If owner is true, the loop was idle and the caller must now
// iterate or hand it off. In a manual set, only step owns the loop.
func (l *eventLoop) push(t task) (ok, owner bool) {
	ok, owner = l.queue.Push(t)
	if l.onPush != nil {
		l.onPush()
	}
	if owner && l.rt.Manual() {
		l.queue.Free()
		return ok, false
	}
	return ok, owner
}

// signal asks for an iteration. owner is as for push.
func (l *eventLoop) signal() (owner bool) {
	ok, owner := l.push(task{})
	if !ok {
		l.WakeClosing()
	}
	return owner
}

// Wake causes an iteration on another goroutine. It does not block.
func (l *eventLoop) Wake() {
	if l.signal() {
		l.handOff()
	}
}

// Poll causes an iteration, on the calling goroutine if the loop is idle.
func (l *eventLoop) Poll() {
	if l.signal() {
		l.runInline()
	}
}

// Iterate is like Poll, but leaves AfterIteration to the caller.
func (l *eventLoop) Iterate() {
	if l.TryIterate() {
		l.flush.Start()
	}
}

// TryIterate is like Poll, but leaves the flush and AfterIteration to the caller.
func (l *eventLoop) TryIterate() (flushDue bool) { return l.signal() && l.iterateInline(l.rt.Now()) }

// AfterIteration does the work that iterations left for outside the loop.
func (l *eventLoop) AfterIteration() { l.handler.afterIteration() }

// Post runs f in the loop, even if the partition is offline or the queue is full.
// It returns false, and f never runs, if the partition is closed.
func (l *eventLoop) Post(f func(mem.Now)) bool {
	ok := l.completions.push(f)
	if ok {
		l.Poll()
	}
	return ok
}

// Send queues a message of the checkpointer, like submit.
func (l *eventLoop) Send(m checkpoint.Message) bool { return l.submit(&request{message: m}) }

// submit queues r, and handles it on the calling goroutine if the loop is idle.
// It returns false if the queue is full or closed.
func (l *eventLoop) submit(r *request) bool {
	ok, owner := l.push(task{request: r})
	if owner {
		l.runInline()
	}
	return ok
}

// runInline runs one iteration and what follows it, without waiting for a flush.
// The caller must be the owner, and ceases to be.
func (l *eventLoop) runInline() {
	if l.iterateInline(l.rt.Now()) {
		l.flush.Start()
	}
	l.AfterIteration()
}

// iterateInline runs one iteration, and leaves what arrived meanwhile to the loop's
// own goroutine. The caller must be the owner, and ceases to be.
func (l *eventLoop) iterateInline(now mem.Now) (flushDue bool) {
	l.scratch = l.queue.PopOrFree(l.scratch)
	if len(l.scratch) == 0 {
		return false
	}
	flushDue = l.handler.iterate(l.scratch, now)
	l.scratch = emptied(l.scratch)
	if l.queue.HandOrFree() {
		l.start()
	}
	return flushDue
}

// handOff passes ownership from the caller to the loop's own goroutine.
func (l *eventLoop) handOff() {
	l.queue.Hand()
	l.start()
}

// dequeued returns t's bytes to the budget, once. Owner only.
func (l *eventLoop) dequeued(t *task) {
	l.queuedBytes.Give(t.bytes)
	t.bytes = 0
}

// setTimer causes an iteration at or before at, unless that is 0. A timer that is no
// longer needed is cheaper to leave running, but for an unused partition it would
// start the loop's goroutine. Owner only.
func (l *eventLoop) setTimer(at time.Duration, unused bool, now mem.Now) {
	if l.timerAt <= now.Mono {
		l.timerAt = 0
	}
	switch {
	case at > 0 && (l.timerAt == 0 || at < l.timerAt):
		l.timerAt = at
		l.rt.Wheel.Set(&l.timer, at)
	case at == 0 && l.timerAt > 0 && unused:
		l.stopTimer()
	}
}

// stopTimer cancels setTimer. Owner only.
func (l *eventLoop) stopTimer() {
	l.timerAt = 0
	l.rt.Wheel.Stop(&l.timer)
}

// Err returns why the partition is offline, or nil. Owner only.
func (l *eventLoop) Err() error { return l.err }

// Abort takes the partition offline. Owner only.
func (l *eventLoop) Abort(why error) { l.handler.goOffline(why) }

// beginClose refuses new tasks with why. The loop finishes the queued ones and ends.
func (l *eventLoop) beginClose(why *wire.Error) {
	l.closing.CompareAndSwap(nil, why)
	l.queue.Close()
	if !l.rt.Manual() {
		l.start()
	}
}

// Closing reports whether beginClose was called.
func (l *eventLoop) Closing() bool { return l.closing.Load() != nil }

// WakeClosing wakes a closing loop that waits for background work.
func (l *eventLoop) WakeClosing() {
	select {
	case l.closeWake <- struct{}{}:
	default:
	}
}

// maxIdleScratch is the capacity up to which a scratch slice is always kept.
const maxIdleScratch = 64

// emptied returns s without its elements, which the caller has zeroed, and
// without its memory once a burst is over: a node has thousands of partitions.
func emptied[T any](s []T) []T {
	if cap(s) > maxIdleScratch && len(s) < cap(s)/4 {
		return nil
	}
	return s[:0]
}

// A taskQueue is a *mem.Queue[task]. With a field of that type, Go would compile its methods
// again in every package that imports this one.
type taskQueue interface {
	Push(v task) (ok, mine bool)
	Take() bool
	PopAll(dst []task) (out []task, open bool)
	PopOrFree(dst []task) []task
	Hand()
	HandOrFree() (handed bool)
	Free()
	Close()
	Len() int
}
