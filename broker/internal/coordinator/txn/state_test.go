package txn

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func TestWidestTopicFitsATransaction(t *testing.T) {
	var s state
	for n := range int32(coord.MaxTopicPartitions) {
		id := wire.PartitionID{Topic: a.Topic, Partition: n * 7 % coord.MaxTopicPartitions}
		if changed, err := s.add(V2, []wire.PartitionID{id}, mem.Now{}); !changed {
			t.Fatalf("partition %v: %v", id, err)
		}
	}
	loaded, err := decodeState(s.encode())
	if err != nil || len(loaded.partitions) != coord.MaxTopicPartitions || !slices.IsSortedFunc(loaded.partitions, comparePartitions) {
		t.Errorf("loaded %d partitions, want all in order: %v", len(loaded.partitions), err)
	}
}
