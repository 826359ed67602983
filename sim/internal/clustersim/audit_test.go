package clustersim

import (
	"cmp"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestAudits(t *testing.T) {
	testenv.Medium(t)
	for seed := range cmp.Or(*seedCount, testenv.Cases(uint64(20))) {
		if err := runAudits(seed, nil).Err(); err != nil {
			t.Error(err)
		}
	}
}
