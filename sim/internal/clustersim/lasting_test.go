package clustersim

import (
	"flag"
	"slices"
	"testing"
	"time"
)

var lastingSeeds = flag.Int("lasting-seeds", 1, "seeds for each lasting fault")

func TestLastingFaults(t *testing.T) {
	for i, fault := range lastingFaults {
		if testing.Short() && i%6 != 3 {
			continue
		}
		var stalls []time.Duration
		for n := range *lastingSeeds {
			c := newCluster(uint64(1000*i+n), nil)
			if r := c.play(func() { stalls = append(stalls, c.runLasting(3, 3, fault)) }); r.Violation != "" {
				t.Fatalf("%s, seed %d: %s", fault.name, r.Seed, r.Last)
			}
		}
		slices.Sort(stalls)
		t.Logf("%s: longest stall %.1f s, median of the runs %.1f s", fault.name, slices.Max(stalls).Seconds(), stalls[len(stalls)/2].Seconds())
	}
}
