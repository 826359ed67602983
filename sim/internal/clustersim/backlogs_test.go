package clustersim

import (
	"cmp"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

func TestBacklogs(t *testing.T) {
	testenv.Medium(t)
	for seed := range cmp.Or(*seedCount, testenv.Cases(uint64(10))) {
		r := runBacklogs(seed, nil)
		if err := r.Err(); err != nil {
			t.Error(err)
		}
		if seed%16 == 0 && runBacklogs(seed, nil).Hash != r.Hash {
			t.Fatalf("seed %d gives two different runs", seed)
		}
	}
}
