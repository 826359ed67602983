package clustersim

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/teralog/teralog/sim/testenv"
)

var kafkaMoveSeeds = flag.Uint64("kafka-move-seeds", 1, "how many seeds TestKafkaMove runs")

func TestKafkaMove(t *testing.T) {
	testenv.Medium(t)
	seen := map[string]int{}
	for seed := range *kafkaMoveSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := runKafkaMove(seed, nil)
			if r.Violation != "" {
				t.Errorf("%s\n%s", r.Violation, r.Last)
			}
			if seed%16 == 0 && !testing.Short() {
				// The bubble fails if a coroutine is left, which would keep the whole run in memory.
				synctest.Test(t, func(t *testing.T) {
					if runKafkaMove(seed, nil).Hash != r.Hash {
						t.Error("the seed gives two different runs")
					}
				})
			}
			for _, what := range []string{"Kafka promotion refused", "Kafka source promoted under faults", "gap in a copy of Kafka"} {
				seen[what] += min(int(r.Seen[what]), 1)
			}
		})
	}
	t.Log("seeds:", seen)
}
