package mem

import (
	"fmt"
	"sync/atomic"
)

// A Budget is a number of bytes that may be in use at once. Nobody waits for
// it: what does not fit is refused. All methods may be called from any goroutine.
type Budget struct {
	max  int64
	used atomic.Int64 // includes credits

	maxCredit int64                // of a core; 0: the budget is never sharded
	credits   shards[atomic.Int64] // bytes that cores have reserved and not taken
}

// NewBudget returns a budget of max bytes, none of them taken; max ≥ 0.
func NewBudget(max int64) *Budget {
	if max < 0 {
		panic(fmt.Sprintf("BUG: budget of %d bytes", max))
	}
	return &Budget{max: max}
}

// NewSharedBudget is NewBudget for a budget that all cores use. Under contention
// each core reserves bytes ahead, which are reclaimed before anything is refused.
// The limit is never exceeded, but Used is slower, and approximate during other calls.
func NewSharedBudget(max int64) *Budget {
	b := NewBudget(max)
	b.maxCredit = max / (4 * numShards)
	return b
}

// TryTake takes n bytes, n ≥ 0, or none and returns false if fewer are left.
// What was taken must come back by Give.
func (b *Budget) TryTake(n int64) bool {
	if n < 0 {
		panic(fmt.Sprintf("BUG: %d bytes taken from a budget", n))
	}
	credit := b.credits.local()
	if credit == nil {
		return b.reserve(n)
	}
	for have := credit.Load(); have >= n; have = credit.Load() {
		if credit.CompareAndSwap(have, have-n) {
			return true
		}
	}
	if ahead := b.maxCredit / 2; n <= ahead && b.reserve(n+ahead) {
		credit.Add(ahead)
		return true
	}
	if b.reserve(n) {
		return true
	}
	for c := range b.credits.all {
		if c.Load() > 0 {
			b.release(c.Swap(0))
		}
	}
	return b.reserve(n)
}

func (b *Budget) reserve(n int64) bool {
	for {
		used := b.used.Load()
		if n > b.max-used {
			return false
		}
		if b.used.CompareAndSwap(used, used+n) {
			return true
		}
		if b.maxCredit > 0 {
			b.credits.split()
		}
	}
}

// Give gives back n bytes taken before, n ≥ 0, in as many parts as one likes.
func (b *Budget) Give(n int64) {
	if credit := b.credits.local(); credit == nil || n < 0 || n > b.maxCredit {
		b.release(n)
	} else if credit.Add(n) > b.maxCredit {
		b.release(credit.Swap(0))
	}
}

func (b *Budget) release(n int64) {
	if left := b.used.Add(-n); n < 0 || left < 0 {
		panic(fmt.Sprintf("BUG: %d bytes given back to a budget of which %d were taken", n, left+n))
	}
}

// Used returns the number of bytes taken and not given back.
func (b *Budget) Used() int64 {
	used := b.used.Load()
	for c := range b.credits.all {
		used -= c.Load()
	}
	return max(used, 0)
}

// Max returns the size of the budget in bytes.
func (b *Budget) Max() int64 { return b.max }
