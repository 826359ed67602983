package clustersim

import (
	"flag"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/testenv"
)

var switchSeeds = flag.Uint64("switch-seeds", 1, "how many seeds TestPlannedSwitchMovesDelays runs")

func TestPlannedSwitchMovesDelays(t *testing.T) {
	testenv.Medium(t)
	moved := false
	for seed := range *switchSeeds {
		c := newCluster(seed, nil)
		w := newMirroring(c).(*mirroring)
		w.forced, c.workloads = false, []workload{w}
		if r := c.play(func() { c.found(3, 3); c.faults.scheduleFaults(); c.Run(c.Now.Mono + 6*time.Second) }); r.Violation != "" {
			t.Errorf("seed %d: %s", seed, r.Violation)
		}
		moved = moved || c.Seen["delayed record moved"] > 0
	}
	if !moved {
		t.Error("no record moved")
	}
}

var takeoverSeeds = flag.Uint64("takeover-seeds", 1, "how many seeds TestTakeovers runs")

func TestTakeovers(t *testing.T) {
	testenv.Medium(t)
	for seed := range *takeoverSeeds {
		if err := runTakeover(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}

var outageSeeds = flag.Uint64("outage-seeds", 1, "how many seeds TestOutages runs")

func TestOutages(t *testing.T) {
	testenv.Medium(t)
	for seed := range *outageSeeds {
		if err := runOutages(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}
