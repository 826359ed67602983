// Package testenv is what the tests of every room have to know of the runtime
// under them.
package testenv

import (
	"os"
	"strconv"
	"testing"
)

// Race says whether the race detector runs. It pads what is allocated and empties
// pools at random, so nothing is measured under it.
const Race = race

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
