package reconcile

import (
	"testing"
	"time"
)

func TestStallWatch(t *testing.T) {
	f := func(disk func(second uint64) (oldest, completed uint64), stalledFrom uint64) {
		t.Helper()
		var w stallWatch
		for s := range uint64(60) {
			oldest, completed := disk(s)
			if got := w.observe(oldest, completed, time.Duration(s)*time.Second); got != (s >= stalledFrom) {
				t.Fatalf("stalled after %d s: %t", s, got)
			}
		}
	}

	f(func(uint64) (_, _ uint64) { return 0, 7 }, 60)          // idle
	f(func(uint64) (_, _ uint64) { return 8, 7 }, 5)           // hung
	f(func(s uint64) (_, _ uint64) { return 1, s / 7 }, 5)     // a late completion does not end the stall
	f(func(s uint64) (_, _ uint64) { return 1 + s/10, s }, 60) // busy: some calls take 10 s
	f(func(s uint64) (_, _ uint64) { return 1, s }, 12)        // one call never returns
}
