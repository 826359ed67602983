package clustersim

import (
	"flag"
	"io"
	"testing"

	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/sim/testenv"
)

var (
	shareSeeds     = flag.Uint64("share-seeds", 1, "how many seeds TestShareGroups and each case of TestShareGroupCopies run")
	firstShareSeed = flag.Uint64("first-share-seed", 0, "the first of those seeds")
	shareTrace     = flag.Bool("share-trace", false, "print their traces")
)

func TestShareGroups(t *testing.T) { runShareSeeds(t, runShares) }

func TestShareGroupCopies(t *testing.T) {
	testenv.Medium(t)
	for _, how := range shareCopies {
		t.Run(string(how), func(t *testing.T) { runShareSeeds(t, how.run) })
	}
}

func runShareSeeds(t *testing.T, run func(uint64, io.Writer) world.Report) {
	var trace io.Writer
	if *shareTrace {
		trace = t.Output()
	}
	seen := map[string]int{}
	for n := range *shareSeeds {
		r := run(*firstShareSeed+n, trace)
		if err := r.Err(); err != nil {
			t.Error(err)
		} else if n%32 == 1 && run(r.Seed, nil).Hash != r.Hash {
			t.Errorf("seed %d gives two different runs", r.Seed)
		}
		for what := range r.Seen {
			seen[what]++
		}
	}
	if seen["share record checked"] == 0 {
		t.Error("no record has reached the checks")
	}
	t.Logf("seeds by what they have met: %v", seen)
}
