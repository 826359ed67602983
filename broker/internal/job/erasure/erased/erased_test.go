package erased

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestPartsKeepAnyPositionsAndFitTheMetadata(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, n := range []int{0, 1, maxPartRecords, 3*maxPartRecords + 1} {
		var all []wire.ErasedRecord
		for i := range n {
			r := wire.ErasedRecord{Offset: wire.Offset(random.Int64()), AppendTime: random.Int64(), Time: int64(random.Uint64()), Batch: int64(random.Uint64())}
			if i%3 == 0 {
				r.AppendTime = wire.NotStored
			}
			all = append(all, r)
		}
		want, like := wire.SortErased(all), Part{Erasure: "id", Partition: wire.PartitionID{Topic: 7, Partition: 3}, Topic: "orders", CompactTo: 5, Older: len(all)%2 == 0, InStore: len(all)%3 == 0, Nodes: []wire.NodeID{1, 2}}
		var got wire.ErasedRecords
		for _, p := range NewParts(like, want) {
			item := coord.Item{Key: p.Key(), Value: p.Encode()}
			decoded := PartOf(item)
			if len(item.Value) > coord.MaxValueBytes || decoded.Key() != item.Key || decoded.Topic != "orders" || !slices.Equal(decoded.Nodes, like.Nodes) ||
				decoded.Older != like.Older || decoded.InStore != like.InStore {
				t.Fatalf("%d records: a part of %d bytes comes back as %s", n, len(item.Value), decoded.Key())
			}
			got = append(got, decoded.Records()...)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%d records come back as %d others", n, len(got))
		}
	}
}

func TestOlderValuesDoNotReplaceThePartOfTheSameRecords(t *testing.T) {
	records := wire.ErasedRecords{{Offset: 3}}
	matches, older := NewParts(Part{CompactTo: 5}, records)[0], NewParts(Part{CompactTo: 5, Older: true}, records)[0]
	if matches.Key() == older.Key() {
		t.Errorf("both have the key %s", older.Key())
	}
}
