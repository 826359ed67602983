package clustersim

import (
	"cmp"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestHolds(t *testing.T) {
	for seed := range cmp.Or(*seedCount, testenv.Cases(uint64(8))) {
		if err := runHolds(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}
