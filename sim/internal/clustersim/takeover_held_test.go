package clustersim

import (
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestHeldTakeover(t *testing.T) {
	testenv.Medium(t)
	for seed := range *takeoverSeeds + 1 {
		if err := runHeldTakeover(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}
