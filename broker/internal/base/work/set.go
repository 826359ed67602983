package work

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
)

// A Set holds the queues and timer wheels of one broker. It is safe for
// concurrent use.
type Set struct {
	now   func() mem.Now
	log   *slog.Logger
	wheel *mem.Wheel

	mu      sync.Mutex
	queues  []*Queue        // append-only
	wheels  []*mem.Wheel    // append-only
	groups  []*task.Group   // append-only
	running context.Context // nil outside Run
	workers sync.WaitGroup
}

// NewSet returns a set with one wheel and no queues. Panics in jobs go to log.
func NewSet(now func() mem.Now, log *slog.Logger) *Set {
	s := &Set{now: now, log: log}
	s.wheel = s.NewWheel()
	return s
}

// Wheel returns the wheel for general use.
func (s *Set) Wheel() *mem.Wheel { return s.wheel }

// NewWheel adds a wheel, for timers that are set too often to share a lock.
func (s *Set) NewWheel() *mem.Wheel {
	w := mem.NewWheel()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.wheels = append(s.wheels, w)
	if s.running != nil {
		s.startWheel(s.running, w)
	}
	return w
}

// NewQueue adds a queue that holds up to capacity waiting jobs. With one
// worker, jobs run one at a time in the order submitted.
func (s *Set) NewQueue(name string, workers, capacity int) *Queue {
	return s.add(&Queue{name: name, workers: workers, capacity: capacity})
}

// NewDetachedQueue is NewQueue for jobs that may hang, such as reads from a
// failing disk. Run does not wait for them at shutdown.
func (s *Set) NewDetachedQueue(name string, workers, capacity int) *Queue {
	return s.add(&Queue{name: name, workers: workers, capacity: capacity, detached: true})
}

func (s *Set) add(q *Queue) *Queue {
	q.set, q.nonEmpty.L = s, &q.mu
	q.jobs = mem.NewRing[job](math.MaxInt32) // Submit enforces the capacity; each task adds at most one job
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queues = append(s.queues, q)
	if s.running != nil {
		s.startQueue(q)
	}
	return q
}

// Every runs f on q at each multiple of period at which it is not running; see WakeOnTick.
// Waking the returned task runs f early.
func (s *Set) Every(q *Queue, period time.Duration, f func()) *Task {
	var t *Task
	t = q.NewTask(func() {
		defer t.WakeOnTick(period)
		f()
	})
	t.WakeOnTick(period)
	return t
}

// Guard calls f and reports whether it returned. It logs and stops a panic.
func (s *Set) Guard(where string, f func()) (ok bool) {
	defer func() {
		if v := recover(); v != nil {
			s.logPanic(where, v)
		}
	}()
	f()
	return true
}

func (s *Set) logPanic(where string, value any) {
	s.log.Error("panic in "+where, "err", fmt.Errorf("panic: %v", value), "stack", string(debug.Stack()))
}

func (s *Set) snapshot() ([]*Queue, []*mem.Wheel) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.queues, s.wheels
}

// Pending fires the timers that are due and returns the indexes of the queues
// that hold a job. It must not be combined with Run.
func (s *Set) Pending() (indexes []int) {
	queues, wheels := s.snapshot()
	for _, w := range wheels {
		w.Advance(s.now().Mono)
	}
	for i, q := range queues {
		if q.Len() > 0 {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// Step runs the oldest job of the queue with the given index, if it has one.
func (s *Set) Step(index int) {
	queues, _ := s.snapshot()
	q := queues[index]
	if j, ok := q.pop(false); ok {
		q.run(j)
	}
}

// Drain steps until nothing is pending and reports whether any job ran.
func (s *Set) Drain() (worked bool) {
	for pending := s.Pending(); len(pending) > 0; pending = s.Pending() {
		for _, i := range pending {
			s.Step(i)
		}
		worked = true
	}
	return worked
}
