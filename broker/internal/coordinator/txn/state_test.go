package txn

import (
	"encoding/hex"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestWidestTopicFitsATransaction(t *testing.T) {
	testenv.Medium(t)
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

func TestFrozenState(t *testing.T) {
	const (
		level4 = "0001030101020000000000000000000000000000460000000000000009004600000000000000080046000000000000000900005847f80d000000d007" +
			"00000000000006000000000000000c00000000000000e803000000000000070003040000000000000003000000d00700000000000001000000d10700" +
			"00000000000200000001010000000000000001d007000000000000010000000100000000000000013c00000000000000040005000000020000000000" +
			"0000"
		// Level 5 appends these.
		targets    = "01d107000000000000"
		lossEpochs = "0006d804"
	)
	delays := wire.PartitionID{Topic: coord.DelaysTopic, Partition: 3}
	want := state{
		protocol: V1, instance: wire.UUID{1, 2}, timeout: time.Minute, updated: 2000,
		current: identity{70, 9}, previous: identity{70, 8}, cause: revoked, commits: 6, former: []identity{{60, 4}},
		history: history{}.with([]wire.PartitionID{a}, true), lossEpoch: 5,
		phase: wire.TxnOpen, number: 12, writer: identity{70, 9}, markerEpoch: 7, started: 1000, rewinds: 2,
		partitions: []wire.PartitionID{delays, a, b}, targets: []wire.TopicID{AnyTopic},
	}
	if got := hex.EncodeToString(want.encode()); got != level4 {
		t.Errorf("encoded %s, want %s", got, level4)
	}
	f := func(sample string) {
		t.Helper()
		value, _ := hex.DecodeString(sample)
		if got, err := decodeState(value); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}

	f(level4)
	want.targets = []wire.TopicID{b.Topic}
	f(level4 + targets)
	want.lossEpochs = map[wire.PartitionID]wire.Epoch{delays: 0, a: 3, b: 300}
	f(level4 + targets + lossEpochs)
}
