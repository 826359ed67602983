package clustersim

import (
	"cmp"
	"flag"
	"io"
	"testing"

	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/sim/testenv"
)

var seedCount = flag.Uint64("seeds", 0, "how many seeds TestSeeds and TestOne run; 0: 2, or 10 with TEST_LONG")

func TestSeeds(t *testing.T) {
	seen := runSeeds(t, "cluster", Run)
	for _, event := range frequent {
		if *seedCount >= 200 && seen[event] == 0 {
			t.Errorf("no seed has reached: %s", event)
		}
		t.Logf("%s: %d seeds", event, seen[event])
	}
}

func TestOne(t *testing.T) { runSeeds(t, "one", RunOne) }

// runSeeds returns in how many seeds each event happened.
func runSeeds(t *testing.T, command string, run func(uint64, io.Writer) world.Report) map[string]int {
	seen := map[string]int{}
	seeds := cmp.Or(*seedCount, testenv.Cases(uint64(10)))
	var previous world.Report
	for seed := range seeds {
		r := run(seed, nil)
		if r.Hash == previous.Hash {
			t.Fatalf("seed %d repeats the run of the seed before it", seed)
		}
		previous = r
		for event := range r.Seen {
			seen[event]++
		}
		if r.Violation != "" {
			t.Errorf("%s\nrun it again: teralog sim %s -seed %d -trace", r.Last, command, seed)
		}
		if seed < 10 && seed%4 == 0 && run(seed, nil).Hash != r.Hash {
			t.Fatalf("seed %d gives two different runs", seed)
		}
	}
	return seen
}

// These seeds reached rare states when they were recorded. Changes to the
// simulator may lead them elsewhere.
func TestRareSeeds(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("long")
	}
	for state, seed := range map[string]uint64{
		"truncation of a producer's last batches": 102939,
		"latest offset on a failed disk":          300858,
		"first segment lost before a checkpoint":  302146,
		"epoch start lost with its segment":       416868,
		"reader ahead of a deposed leader":        418238,
		"power loss behind a refilled standby":    1798983540,
		"audit trail read just after restarts":    17990757637,
		"disk lost after its only audit copy":     17993740652321,
		"queue loaded by a deposed leader":        17994043712734,
	} {
		if r := Run(seed, nil); r.Violation != "" {
			t.Errorf("%s, seed %d: %s", state, seed, r.Violation)
		}
	}
}

func BenchmarkSeed(b *testing.B) {
	b.ReportAllocs()
	for seed := uint64(0); b.Loop(); seed++ {
		Run(seed, nil)
	}
}
