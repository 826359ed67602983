package backlog

import (
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
)

func TestQueueEndsOnlyAfterALastingDoubt(t *testing.T) {
	var q queue
	var now time.Duration
	f := func(after time.Duration, role coord.MirrorRole, strict, reads, want bool) {
		t.Helper()
		now += after
		if got := q.ended(role, strict, reads, now); got != want {
			t.Fatalf("got %t", got)
		}
	}
	f(time.Hour, coord.MirrorNone, true, false, false)
	f(time.Second, coord.MirrorNone, true, true, false)
	f(time.Hour, coord.MirrorNone, false, true, false)
	f(endedAfter, coord.MirrorNone, true, false, true)

	f(0, coord.MirrorSealed, true, false, true)

	f(0, coord.MirrorTarget, true, true, false)
	f(time.Hour, coord.MirrorTarget, false, false, false)
	f(endedAfter, coord.MirrorTarget, true, false, false)
	f(copyEndedAfter, coord.MirrorTarget, true, false, true)
}
