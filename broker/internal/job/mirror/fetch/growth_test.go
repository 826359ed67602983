package fetch

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestCutAtFence(t *testing.T) {
	id := wire.PartitionID{Topic: 9}
	first, second := wire.EmptyBatch(id, 0, 10, 1, 0), wire.EmptyBatch(id, 10, 20, 3, 0)
	f := func(epoch wire.Epoch, copyEnd, sourceEnd wire.Offset, batches int, want bool) {
		t.Helper()
		r := &wire.FetchResult{Epoch: 5, End: sourceEnd, Data: slices.Concat(first, second)}
		if got := (fence{2, epoch}).cut(r, copyEnd); got != want || len(r.Data) != batches*len(first) {
			t.Fatalf("kept %d batches, reached: %t", len(r.Data)/len(first), got)
		}
	}

	f(2, 0, 20, 1, true)
	f(0, 0, 20, 0, true)
	f(0, 10, 20, 1, true) // the copy's last batch is still compared
	f(4, 0, 20, 2, true)  // nothing was written after the growth
	f(4, 0, 30, 2, false) // older records may follow
	f(6, 0, 20, 2, false) // this leader still takes the old routing
}
