package work

import (
	"math"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

// NewGroup returns a group whose coroutines run on q until Set.Close. Each adds at most one
// job, even if the queue is full.
func (q *Queue) NewGroup() *task.Group {
	g := task.NewGroup(executor{q})
	q.set.mu.Lock()
	defer q.set.mu.Unlock()
	q.set.groups = append(q.set.groups, g)
	return g
}

// Close cancels the coroutines of all queues.
func (s *Set) Close() {
	s.mu.Lock()
	groups := s.groups
	s.mu.Unlock()
	for _, g := range groups {
		g.Close()
	}
}

// An executor is a queue as a task.Executor.
type executor struct{ *Queue }

func (e executor) Post(f func()) { e.push(job{do: f}, math.MaxInt) }

func (e executor) After(d time.Duration, f func()) (cancel func()) {
	return e.set.wheel.At(e.set.now().Mono+d, f)
}

func (e executor) Panicked(value any) { e.set.logPanic(e.name, value) }
