// Package testenv is what the tests of every room have to know of the runtime
// under them.
package testenv

import (
	"runtime"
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
