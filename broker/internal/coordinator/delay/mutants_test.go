//go:build mutants

package delay

import (
	"fmt"
	"runtime"
	"sync"
	"testing"

	"github.com/teralog/teralog/mem"
)

// A trial notes the first failure instead of reporting it.
type trial struct {
	testing.TB
	failure string
}

func (t *trial) Fatalf(format string, args ...any) {
	t.failure = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestModelFindsMutants(t *testing.T) {
	findMutants(t, runModel,
		"cancellation not stored", "cancellation by key repeated", "aborted cancellation applied",
		"release overtakes a transaction's cancellation", "tombstone cancels a later record", "promotion ignores holes",
		"delay topic position not stored", "delayed record released early",
	)
	findMutants(t, runStreamModel, "deferral ignores the due records")
}

func findMutants(t *testing.T, runModel func(testing.TB, uint64), names ...string) {
	defer mem.Plant("")
	for _, name := range names {
		mem.Plant(name)
		try := &trial{TB: t}
		for seed := uint64(0); seed < *modelSeeds && try.failure == ""; seed++ {
			var run sync.WaitGroup
			run.Go(func() { runModel(try, seed) })
			run.Wait()
		}
		t.Logf("%s: %.80s", name, try.failure)
		if try.failure == "" {
			t.Errorf("%q has survived", name)
		}
	}
}
