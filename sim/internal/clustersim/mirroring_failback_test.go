package clustersim

import (
	"flag"
	"io"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/internal/world"
)

var failbackSeeds = flag.Uint64("failback-seeds", 1, "how many seeds TestFailback runs")

// runFailback runs only a forced promotion and its failback.
func runFailback(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	w := newMirroring(c).(*mirroring)
	w.forced, c.workloads = true, []workload{w}
	return c.play(func() {
		c.found(3, 3)
		c.Run(c.Now.Mono + 3*time.Second)
	})
}

func TestFailback(t *testing.T) {
	for seed := range *failbackSeeds {
		if err := runFailback(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}
