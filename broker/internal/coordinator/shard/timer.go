package shard

import (
	"time"

	"github.com/teralog/teralog/mem"
)

// A Timer runs a function in its machine. Only the machine may use it.
type Timer struct {
	shard    *Shard
	timer    mem.Timer
	deadline time.Duration
}

// NewTimer returns a timer that is not set.
func (s *Shard) NewTimer(f func()) *Timer {
	t := &Timer{shard: s}
	fire := func() {
		// The timer may have been stopped or moved while this call was queued.
		if _, set := s.timers[t]; set && t.deadline <= s.Now().Mono {
			t.Stop()
			f()
		}
	}
	t.timer.F = func() { s.Post(fire) }
	return t
}

// Reset makes the timer fire once, after d, instead of when it was set to.
func (t *Timer) Reset(d time.Duration) {
	if s := t.shard; s.err == nil {
		s.timers[t] = struct{}{}
		t.deadline = s.Now().Mono + d
		s.slot.Wheel.Set(&t.timer, t.deadline)
	}
}

// Stop cancels the timer.
func (t *Timer) Stop() {
	delete(t.shard.timers, t)
	t.shard.slot.Wheel.Stop(&t.timer)
}
