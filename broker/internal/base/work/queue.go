package work

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/mem"
)

// A Queue is a bounded FIFO of jobs. It is safe for concurrent use.
type Queue struct {
	set      *Set
	name     string
	workers  int
	capacity int
	detached bool

	mu       sync.Mutex
	nonEmpty sync.Cond
	jobs     *mem.Ring[job]
	closed   bool
}

type job struct{ do, onPanic func() }

// Submit enqueues do. It returns false if the queue is full or shut down. If do
// panics, onPanic runs after it, unless nil.
func (q *Queue) Submit(do, onPanic func()) bool { return q.push(job{do, onPanic}, q.capacity) }

// Len returns the number of waiting jobs.
func (q *Queue) Len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.jobs.Len()
}

// Cap returns the number of jobs that may wait.
func (q *Queue) Cap() int { return q.capacity }

func (q *Queue) push(j job, limit int) bool {
	q.mu.Lock()
	ok := !q.closed && q.jobs.Len() < limit && q.jobs.Push(j)
	q.mu.Unlock()
	if ok {
		q.nonEmpty.Signal()
	}
	return ok
}

func (q *Queue) pop(wait bool) (job, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for wait && !q.closed && q.jobs.Len() == 0 {
		q.nonEmpty.Wait()
	}
	if q.closed {
		return job{}, false
	}
	return q.jobs.Pop()
}

func (q *Queue) run(j job) {
	if !q.set.Guard(q.name, j.do) && j.onPanic != nil {
		j.onPanic()
	}
}

func (q *Queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.nonEmpty.Broadcast()
}

// A Task is a function that runs on a queue after each wake-up. Wake-ups
// coalesce, and the function never runs concurrently with itself.
type Task struct {
	queue *Queue
	job   job
	timer mem.Timer
	wakes atomic.Int64 // not yet covered by a finished run
}

// NewTask returns an idle task for f.
func (q *Queue) NewTask(f func()) *Task {
	t := &Task{queue: q}
	t.timer.F = t.Wake
	t.job.do = func() {
		defer t.finish(t.wakes.Load())
		f()
	}
	return t
}

// Wake makes a run start after this call, even if the queue is full.
func (t *Task) Wake() {
	if t.wakes.Add(1) == 1 {
		t.queue.push(t.job, math.MaxInt)
	}
}

// TryRun runs f on the caller's goroutine in place of a run, unless one is due or in progress.
func (t *Task) TryRun(f func()) bool {
	if !t.wakes.CompareAndSwap(0, 1) {
		return false
	}
	defer t.finish(1)
	f()
	return true
}

// WakeAt wakes the task at a monotonic time, replacing any earlier WakeAt.
func (t *Task) WakeAt(mono time.Duration) { t.queue.set.wheel.Set(&t.timer, mono) }

// WakeOnTick is WakeAt for the next multiple of period. Periodic work that uses it falls due
// together, and so wakes an idle process only once.
func (t *Task) WakeOnTick(period time.Duration) {
	t.WakeAt(t.queue.set.now().Mono.Truncate(period) + period)
}

func (t *Task) finish(covered int64) {
	if t.wakes.Add(-covered) > 0 {
		t.queue.push(t.job, math.MaxInt)
	}
}
