package clustersim

import "testing"

func TestSeeds(t *testing.T) {
	seeds := uint64(10)
	if testing.Short() {
		seeds = 2
	}
	for seed := range seeds {
		r := Run(seed, nil)
		if r.Violation != "" {
			t.Fatalf("%s\nrun it again: teralog sim cluster -seed %d -trace", r.Last, seed)
		}
		if seed%4 == 0 && Run(seed, nil).Hash != r.Hash {
			t.Fatalf("seed %d gives two different runs", seed)
		}
	}
}

func BenchmarkSeed(b *testing.B) {
	b.ReportAllocs()
	for seed := uint64(0); b.Loop(); seed++ {
		Run(seed, nil)
	}
}
