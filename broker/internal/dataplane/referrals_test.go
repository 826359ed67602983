package dataplane

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestReferralsBackOffWithoutProgress(t *testing.T) {
	var s Referrals
	f := func(second time.Duration, offset wire.Offset, want bool) {
		t.Helper()
		q := wire.FetchPartition{Offset: offset}
		if got := s.allow(q, second*time.Second); got != want {
			t.Fatalf("referred: %t, want %t", got, want)
		} else if got {
			s.note(q)
		}
	}
	f(0, 1, true)
	f(30, 1, false) // the pause counts from the return, however long the attempt took
	f(44, 2, false)
	f(45, 3, true)
	f(45, 3, false)
	f(74, 4, false)
	f(75, 4, true)
	f(76, 5, true) // progress
	f(76, 5, false)
	f(91, 5, true)
}
