package torture

import (
	"testing"

	"github.com/teralog/teralog/bench"
	"github.com/teralog/teralog/wire"
)

// Two power cuts in a row erase the epoch between them, in which offsets were reused.
func TestOffsetsReusedInAnErasedEpoch(t *testing.T) {
	for _, c := range []struct {
		name          string
		flush         string
		first, second wire.Epoch
		offset        wire.Offset // of both records
		want          int
	}{
		{"one erased epoch", "async", 1, 4, 20, 0},
		{"two erased epochs", "async", 4, 6, 20, 0},
		{"within an epoch", "async", 4, 4, 20, 1},
		{"below the cut", "async", 1, 4, 8, 1},
		{"nothing may be lost", "sync", 1, 4, 20, 1},
	} {
		run := &torture{h: newHistory(1)}
		run.losses = losses{acked: map[wire.PartitionID][]ackedRecord{}, epochs: map[wire.PartitionID]wire.Epoch{}, gone: map[string]int64{}}
		if err := run.checkLoss(epochStart{topic: loadTopic{flush: c.flush}, end: 10, epoch: 9, skipped: 7}, true); err != nil {
			t.Fatal(err)
		}
		for n, ack := range []bench.Decided{{Offset: c.offset, Epoch: c.first}, {Offset: c.offset, Epoch: c.second}} {
			ack.ID = bench.ID{Run: 1, Counter: uint64(n)}
			run.h.apply(&bench.Sent{ID: ack.ID, Idempotent: true})
			run.h.apply(&ack)
		}
		if counts, _ := run.h.finish(); counts["A9"] != c.want {
			t.Errorf("%s: %v, want %d reordered", c.name, counts, c.want)
		}
	}
}

func TestEpochStartIsNotTheStartOfAPossibleLoss(t *testing.T) {
	f := func(ends map[wire.Epoch]wire.Offset, loss wire.Offset, beforeLoss wire.Epoch, wantEnd wire.Offset, wantEpoch wire.Epoch) {
		t.Helper()
		end, epoch, err := epochStartOffset(93, func(last wire.Epoch) (wire.Offset, wire.Epoch, error) {
			if end, ok := ends[last]; ok {
				return end, last, nil
			}
			return loss, beforeLoss, nil
		})
		if end != wantEnd || epoch != wantEpoch || err != nil {
			t.Errorf("got offset %d after epoch %d (%v), want %d after %d", end, epoch, err, wantEnd, wantEpoch)
		}
	}
	f(map[wire.Epoch]wire.Offset{92: 506}, 496, 92, 506, 92)
	f(map[wire.Epoch]wire.Offset{0: 506}, 496, 0, 506, 0)
	f(map[wire.Epoch]wire.Offset{0: 500, 7: 506}, 496, 0, 506, 7)
	f(map[wire.Epoch]wire.Offset{7: 506}, 0, wire.NoEpoch, 506, 7)
	f(nil, 0, wire.NoEpoch, 0, wire.NoEpoch)
}
