package world

import (
	"testing"
	"time"
)

// TestSchedule takes events out in the order of their times, then ties.
func TestSchedule(t *testing.T) {
	var s schedule
	r := New(1, nil).Rand("test")
	for i := range uint64(500) {
		s.push(event{at: time.Duration(r.Uint64() % 50), tie: r.Uint64() % 3, seq: i})
		if i%5 == 4 {
			s.pop()
		}
	}
	last := event{at: -1}
	for n := 400; n > 0; n-- {
		e := s.pop()
		if e.before(&last) {
			t.Fatalf("%v/%d/%d after %v/%d/%d", e.at, e.tie, e.seq, last.at, last.tie, last.seq)
		}
		last = e
	}
	if len(s) != 0 {
		t.Fatalf("%d are left", len(s))
	}
}
