package ratelimit

import (
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
)

func TestRateChanges(t *testing.T) {
	var l Limiter
	f := func(rate, take int64, want time.Duration) {
		t.Helper()
		l.Set(rate, 10)
		l.Take(mem.Now{}, take)
		if wait, pause := l.Wait(mem.Now{}), l.Pause(mem.Now{}); wait != want || pause != min(want, time.Second) {
			t.Errorf("wait %v and pause %v, want a wait of %v", wait, pause, want)
		}
	}
	f(0, 1000, 0)
	f(1, 70, time.Minute)
	f(1, 0, time.Minute) // the same rate keeps the debt
	f(100, 20, 100*time.Millisecond)
	f(0, 1000, 0)
}
