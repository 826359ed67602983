// Package testenv is what the tests of every room have to know of the runtime
// under them.
package testenv

import (
	"os"
	"runtime"
	"strconv"
	"testing"
	"testing/synctest"
)

// Race says whether the race detector runs. It pads what is allocated and empties
// pools at random, so nothing is measured under it.
const Race = race

// Bubble is [synctest.Test], on one processor if the race detector runs. It is not
// for parallel tests.
//
// In Go 1.26 the timers of a bubble share one context of the detector, and a timer
// that is due already fires on the thread that asks for it. Two at once wreck the
// detector: "ThreadSanitizer: CHECK failed" (as in go.dev/issue/78156). It finds
// races on one processor too, for it looks at what orders two accesses, not at when
// they happen.
func Bubble(t *testing.T, f func(*testing.T)) {
	t.Helper()
	if Race {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, f)
}

// MutantSeeds returns how many seeds may be spent on finding one planted bug:
// TERALOG_MUTANT_SEEDS, or 2000.
func MutantSeeds(t *testing.T) uint64 {
	s := os.Getenv("TERALOG_MUTANT_SEEDS")
	if s == "" {
		return 2000
	}
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	return n
}
