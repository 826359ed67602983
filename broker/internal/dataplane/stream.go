package dataplane

import (
	"sync"
	"sync/atomic"
)

// A Stream keeps the produce requests of one connection in order while workers
// validate or compress them in parallel. The memory budget bounds its length. The
// zero value is ready to use.
type Stream struct {
	undispatched atomic.Int32

	mu          sync.Mutex
	head, tail  *Produce
	dispatching bool
}

// idle reports whether every earlier request has reached its partitions.
func (s *Stream) idle() bool { return s == nil || s.undispatched.Load() == 0 }

// add enqueues p, which holds a reference to its Body until it is dispatched.
func (s *Stream) add(p *Produce) {
	s.undispatched.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	p.next, p.ready = nil, false
	if s.head == nil {
		s.head = p
	} else {
		s.tail.next = p
	}
	s.tail = p
}

// release marks p as validated and dispatches the validated requests at the
// head, unless another goroutine is already doing so. A request stays at the
// head until its last part is dispatched.
func (s *Stream) release(p *Produce) {
	s.mu.Lock()
	p.ready = true
	for !s.dispatching && s.head != nil && s.head.ready {
		first, body, whole := s.head, s.head.Body, len(s.head.later) == 0
		s.dispatching, first.ready = true, false
		if whole {
			s.head = first.next
		}
		s.mu.Unlock()
		first.dispatch(nil)
		if whole {
			if body != nil {
				body.Release()
			}
			s.undispatched.Add(-1)
		}
		s.mu.Lock()
		s.dispatching = false
	}
	s.mu.Unlock()
}
