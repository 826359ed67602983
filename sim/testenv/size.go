package testenv

import (
	"flag"
	"os"
	"testing"
)

// longSwitch has no TERALOG_ prefix, since brokers refuse such variables unless they are settings.
const longSwitch = "TEST_LONG"

// Long marks a slow test. It is skipped unless TEST_LONG is set, as it is in CI.
func Long(t *testing.T) {
	t.Helper()
	if os.Getenv(longSwitch) == "" {
		t.Skipf("slow; set %s=1", longSwitch)
	}
}

// Medium marks a test of about half a second or more that every change must pass. It is
// skipped unless -run selects it, or TEST_LONG or TEST_MEDIUM is set.
// Call it in the test's own function, where .ci/run looks for it.
func Medium(t *testing.T) {
	t.Helper()
	if os.Getenv("TEST_MEDIUM") == "" && flag.Lookup("test.run").Value.String() == "" {
		Long(t)
	}
}

// Quick reports whether a test should run only some of its cases: without TEST_LONG, or with -short.
func Quick() bool { return testing.Short() || os.Getenv(longSwitch) == "" }

// Sequential marks a long test that drives all its work from one goroutine. It
// is skipped with -race -short, where it would take ten times as long with no
// interleaving to examine.
func Sequential(t *testing.T) {
	if Race && testing.Short() {
		t.Skip("sequential test")
	}
}

// Runs returns n, the number of random runs of a test, or a fifth with -short.
func Runs[N ~int | ~uint64](n N) N {
	if testing.Short() {
		return max(n/5, 1)
	}
	return n
}

// Cases is like Runs, but returns a fifth whenever the run is Quick.
func Cases[N ~int | ~uint64](n N) N {
	if Quick() {
		return max(n/5, 1)
	}
	return n
}
