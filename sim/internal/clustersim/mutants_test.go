//go:build mutants

package clustersim

import (
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
)

// mutants are deliberate bugs, each behind mem.Mutant in the product.
var mutants = []string{
	"HW over the wrong set",
	"ack before the ISR has the batch",
	"truncate to HW",
	"untrusted replica elected",
	"unfenced ISR change",
	"producer state lost on a follower",
	"stale commit accepted",
	"commit acknowledged before replication",
	"two owners",
	"tombstone dropped early",
	"local delete before commit",
	"upload by a deposed leader",
	"mirror promoted before it has drained",
	"abort not indexed",
	"stable offset ignores open transactions",
	"retried marker aborts",
	"old instance not fenced",
	"delayed end reaches the next transaction",
	"stale marker accepted",
	"delayed record released early",
	"release intent dropped at failover",
	"release repeated under a new epoch",
}

// TestMutants runs seeds with each bug until one fails that passes without it.
func TestMutants(t *testing.T) {
	defer mem.Plant("")
	for _, name := range mutants {
		t.Run(name, func(t *testing.T) {
			for seed := range testenv.MutantSeeds(t) {
				mem.Plant(name)
				found := Run(seed, nil).Err()
				if mem.Plant(""); found == nil {
					continue
				}
				if err := Run(seed, nil).Err(); err != nil {
					t.Fatalf("without the bug: %v", err)
				}
				t.Log(found)
				return
			}
			t.Error("no seed finds it")
		})
	}
}
