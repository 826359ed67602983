package clustersim

import "testing"

func TestHeldTakeover(t *testing.T) {
	for seed := range *takeoverSeeds + 1 {
		if err := runHeldTakeover(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}
