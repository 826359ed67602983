package fetch

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestBoundsChangeOnlyFromTheirVersion(t *testing.T) {
	var b Bounds
	f := func(name string, before, version time.Duration, partition int32, settled wire.Offset, want string) {
		t.Helper()
		data := AppendBound(nil, wire.PartitionID{Partition: partition}, Bound{Settled: settled})
		err := b.Set(wire.UUID{}, 1, BoundsVersion{At: before}, BoundsVersion{At: version}, data)
		var all []wire.Offset
		for _, bound := range b.byMirror[wire.UUID{}].all {
			all = append(all, bound.Settled)
		}
		slices.Sort(all)
		if got := fmt.Sprint(all, err == nil); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	f("a change after a restart", 1, 2, 0, 10, "[] false")
	f("all", 0, 3, 0, 10, "[10] true")
	f("a change", 3, 4, 1, 20, "[10 20] true")
	f("a removal", 4, 5, 0, 0, "[20] true")
	f("all, from a deposed checkpointer", 0, 1, 0, 5, "[5] true")
	f("the next change", 5, 6, 1, 30, "[5] false")
}

func TestLimitLastsUntilTheRecordChanges(t *testing.T) {
	var b Bounds
	b.Limit(wire.UUID{}, 7, []Tail{{Next: 10}})
	f := func(record int64, partition int32, settled, want wire.Offset) {
		t.Helper()
		id := wire.PartitionID{Partition: partition}
		err := b.Set(wire.UUID{}, record, BoundsVersion{}, BoundsVersion{}, AppendBound(nil, id, Bound{Settled: settled}))
		if got := b.of(wire.UUID{}, id).Settled; err != nil || got != want {
			t.Errorf("version %d, partition %d: got %d, %v; want %d", record, partition, got, err, want)
		}
	}
	f(7, 0, 5, 5)
	f(7, 0, 20, 10)
	f(7, 1, 20, 20)
	f(8, 0, 20, 20)
}
