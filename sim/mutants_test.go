//go:build mutants

package sim

import (
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
)

// mutants are deliberate bugs, each behind mem.Mutant in the code. A simulator
// that misses one is broken itself.
var mutants = []string{
	"ack before fsync",
	"no directory fsync on roll",
	"no fsync after a recovery cut",
	"fsync retried",
	"clean marker removed after load",
	"unknown producer accepted",
	"duplicate answered before its original is durable",
	"stray directory deleted",
	"time index entry one batch late",
}

// firstSeeds shortens the search for rare bugs. When the code changes, a seed may
// stop finding its bug; the search then goes on, and logs a new one.
var firstSeeds = map[string]uint64{"clean marker removed after load": 1_000_442}

// TestMutants runs seeds with each bug until one finds it, which must find
// nothing without the bug; TERALOG_MUTANT_SEEDS says how many at most.
func TestMutants(t *testing.T) {
	most := testenv.MutantSeeds(t)
	defer mem.Plant("")
	for _, name := range mutants {
		t.Run(name, func(t *testing.T) {
			first := max(firstSeeds[name], 1_000_000)
			for seed := first; seed < first+most; seed++ {
				mem.Plant(name)
				r := One(seed, nil)
				if r.Violation == "" {
					continue
				}
				mem.Plant("")
				if clean := One(seed, nil); clean.Violation != "" {
					t.Fatalf("without the bug: %v", clean.err())
				}
				t.Logf("found after %d seeds: %v", seed-first+1, r.err())
				return
			}
			t.Errorf("not found in %d seeds", most)
		})
	}
}
