package clustersim

import (
	"cmp"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestTenants(t *testing.T) {
	for seed := range cmp.Or(*seedCount, testenv.Cases(uint64(6))) {
		r := runTenants(seed, nil)
		if err := r.Err(); err != nil {
			t.Error(err)
		}
		if seed%16 == 0 && runTenants(seed, nil).Hash != r.Hash {
			t.Fatalf("seed %d gives two different runs", seed)
		}
	}
}
