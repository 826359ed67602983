package testenv

import "testing"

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
