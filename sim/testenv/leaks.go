package testenv

import (
	"fmt"
	"os"
	"runtime/pprof"
	"strings"
	"testing"
)

// MainWithoutLeaks is a TestMain that also fails if the tests have left goroutines that can never
// wake again, as of a stopped broker or a closed client. It costs one garbage collection.
// A synctest bubble checks its own goroutines, so this adds the tests that use real time and sockets.
func MainWithoutLeaks(m *testing.M) {
	status := m.Run()
	if stacks := leaks(); stacks != "" && status == 0 { // a failed test may have abandoned some
		fmt.Fprintf(os.Stderr, "FAIL: the tests have leaked goroutines; narrow them down with -run\n%s", stacks)
		status = 1
	}
	os.Exit(status)
}

// leaks returns the stacks of the leaked goroutines, or "".
func leaks() string {
	var stacks strings.Builder
	profile := pprof.Lookup("goroutineleak")
	profile.WriteTo(&stacks, 1) // this runs the detection; Count only reports its result
	if profile.Count() == 0 {
		return ""
	}
	return stacks.String()
}
