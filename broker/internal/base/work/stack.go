package work

import "sync"

// A Stack runs the newest of its waiting jobs first, one at a time. It suits jobs whose callers
// give up and come again: under overload a Queue would finish each of them just too late.
// It is safe for concurrent use.
type Stack struct {
	turns *Queue // has one entry for each job

	mu   sync.Mutex
	jobs []job // oldest first
}

// NewStack adds a stack that holds up to capacity waiting jobs.
func (s *Set) NewStack(name string, capacity int) *Stack {
	return &Stack{turns: s.NewQueue(name, 1, capacity)}
}

// Submit is Queue.Submit.
func (s *Stack) Submit(do, onPanic func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.turns.Submit(s.runNewest, nil) {
		return false
	}
	s.jobs = append(s.jobs, job{do, onPanic})
	return true
}

func (s *Stack) runNewest() {
	s.mu.Lock()
	last := len(s.jobs) - 1
	newest := s.jobs[last]
	s.jobs[last] = job{}
	s.jobs = s.jobs[:last]
	s.mu.Unlock()
	s.turns.run(newest)
}
