package placement

import (
	"slices"
	"testing"
)

func TestShares(t *testing.T) {
	f := func(capacities []int64, want ...int) {
		t.Helper()
		if got := Shares(capacities); !slices.Equal(got, want) {
			t.Errorf("Shares(%v) = %v, want %v", capacities, got, want)
		}
	}
	f(nil)
	f([]int64{1000, 900, 950}, 32, 32, 32)
	f([]int64{500, 1000, 470, 0}, 16, 32, 16, 1)
	f([]int64{-1, 1000, 250}, 32, 32, 8)
	f([]int64{0, 0, -1}, 32, 32, 32)
}

func TestRank(t *testing.T) {
	if Rank(1, 100_000, 1) >= Rank(2, 0, 1) {
		t.Error("the total outweighs the topic")
	}
	if Rank(4, 10, FullShare) != Rank(2, 5, FullShare/2) {
		t.Error("half of the disks do not take half of the replicas")
	}
}

func TestLead(t *testing.T) {
	f := func(replicas []uint64, want ...uint64) {
		t.Helper()
		Lead(replicas, func(n uint64) bool { return n > 10 }, func(n uint64) uint64 { return n })
		if !slices.Equal(replicas, want) {
			t.Errorf("got %v, want %v", replicas, want)
		}
	}
	f([]uint64{3, 2, 1}, 1, 3, 2)
	f([]uint64{1, 12, 11}, 11, 1, 12)
}
