package transport

import (
	"runtime"
	"sync"
)

// Slots bounds the TLS handshakes that compute at once. A handshake gives its slot up during I/O.
// A nil *Slots has no bound. It is safe for concurrent use.
//
// The newest waiter goes first. Under overload the oldest is about to time out, so in order of
// arrival every client would be served just too late to log in.
type Slots struct {
	mu      sync.Mutex
	free    int
	waiting []chan struct{} // oldest first; the limit on connections bounds them
}

// NewSlots returns slots that leave one processor for other work, if there are several.
func NewSlots() *Slots { return &Slots{free: max(runtime.GOMAXPROCS(0)-1, 1)} }

func (s *Slots) acquire() {
	if s == nil {
		return
	}
	s.mu.Lock()
	if s.free > 0 {
		s.free--
		s.mu.Unlock()
		return
	}
	granted := make(chan struct{})
	s.waiting = append(s.waiting, granted)
	s.mu.Unlock()
	<-granted
}

func (s *Slots) release() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	last := len(s.waiting) - 1
	if last < 0 {
		s.free++
		return
	}
	close(s.waiting[last])
	s.waiting[last] = nil
	s.waiting = s.waiting[:last]
}
