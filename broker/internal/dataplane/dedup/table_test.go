package dedup

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// The window slides, also past the offsets that a slot can hold. The table has every offset of it, within its memory.
func TestTableFollowsItsWindow(t *testing.T) {
	const window, step = 100_000, 100_000 / marksPerWindow
	for _, first := range []wire.Offset{0, 1<<offsetBits - 2*window} {
		budget, random := mem.NewBudget(1<<30), rand.New(rand.NewPCG(1, 0))
		tb, hashes, wrong := table{memory: newMemory(budget)}, []uint64(nil), 0
		for n := range wire.Offset(4 * window) {
			hash := random.Uint64()
			wrong += len(tb.appendOffsets(nil, hash))
			if hashes = append(hashes, hash); !tb.add(hash, first+n) {
				t.Fatal("no memory")
			}
			if n%step == 0 && n > window {
				tb.expire(first + n - window)
				if used := budget.Used(); used > 16*window {
					t.Fatalf("%d ids take %d bytes", window, used)
				}
			}
		}
		for n, hash := range hashes {
			offset := first + wire.Offset(n)
			if found := slices.Contains(tb.appendOffsets(nil, hash), offset); found != (offset >= tb.floor) {
				t.Fatalf("offset %d is found: %v, and the floor is %d", offset, found, tb.floor)
			}
		}
		tb.expire(first + 4*window)
		if wrong > 10 || budget.Used() != 0 {
			t.Fatalf("%d wrong candidates, and %d bytes are left", wrong, budget.Used())
		}
	}
}

func TestTablesLeaveHalfOfTheMemory(t *testing.T) {
	budget := mem.NewBudget(1 << 20)
	tb, random := table{memory: newMemory(budget)}, rand.New(rand.NewPCG(1, 0))
	var n wire.Offset
	for ; tb.add(random.Uint64(), n); n++ {
	}
	if used := budget.Used(); used > budget.Max()/2 || n < wire.Offset(budget.Max()/2/16) {
		t.Fatalf("%d ids take %d bytes", n, used)
	}
}
