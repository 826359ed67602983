package pending

import (
	"sync"
	"sync/atomic"
)

// Sends holds the socket writes that acknowledgements have left for after an iteration.
// A connection adds one only when it has no writer, so their number bounds the list.
// It is safe for concurrent use.
type Sends struct {
	length atomic.Int32 // of list[next:]; written under mu

	mu   sync.Mutex
	list []func()
	next int
}

// Add queues a send.
func (s *Sends) Add(send func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next >= len(s.list)/2 { // reuse the front, even if the list is never empty
		n := copy(s.list, s.list[s.next:])
		clear(s.list[n:])
		s.list, s.next = s.list[:n], 0
	}
	s.list = append(s.list, send)
	s.length.Add(1)
}

// Len returns how many sends wait.
func (s *Sends) Len() int { return int(s.length.Load()) }

// Run makes the sends that wait now, oldest first. Concurrent calls share them.
func (s *Sends) Run() {
	for range s.Len() {
		send := s.pop()
		if send == nil {
			return
		}
		send()
	}
}

func (s *Sends) pop() (send func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next < len(s.list) {
		send, s.list[s.next] = s.list[s.next], nil
		s.next++
		s.length.Add(-1)
	}
	return send
}
