package repl

import (
	"testing"
	"time"
)

func TestRoundPause(t *testing.T) {
	f := func(checkpoints, want time.Duration) {
		t.Helper()
		if got := roundPause(time.Second, checkpoints, 0); got != want {
			t.Errorf("after checkpoints of %v: a pause of %v, want %v", checkpoints, got, want)
		}
	}
	f(0, time.Second/rounds)
	f(time.Second, 3*time.Second)
	f(20*time.Second, maxRoundPause) // the disk hung
}
