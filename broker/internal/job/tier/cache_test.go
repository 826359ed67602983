package tier

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

func TestPausedReaderLeavesPrefetchingToOthers(t *testing.T) {
	var now mem.Now
	clock := func() mem.Now { return now }
	set := work.NewSet(clock, slog.Default())
	judge := func(_ wire.PartitionID, _ ref, err error, done func(error)) { done(err) }
	c := newCache[int](8*entryBytes, set.NewQueue("a download", 1, 8), clock, judge)
	prefetch := func(key string, blocks int64) (accepted int) {
		for pos := range blocks {
			_, err := c.get(wire.PartitionID{}, ref{key: key, pos: pos}, ahead, func() (int, error) { return 0, nil })
			if err != errBusy {
				accepted++
			}
			set.Drain()
		}
		return accepted
	}
	for _, reader := range []string{"paused", "active"} {
		if got := prefetch(reader, 8); got != 4 {
			t.Errorf("the %s reader prefetched %d blocks, want 4", reader, got)
		}
		now.Mono += time.Minute
	}
}

// Each reader takes a quarter of a block at a time, and all take turns.
func TestWideReplayLoadsEachBlockOnce(t *testing.T) {
	const readers, blocks, parts = 20, 3, 4
	var now mem.Now
	clock := func() mem.Now { return now }
	set := work.NewSet(clock, slog.Default())
	judge := func(_ wire.PartitionID, _ ref, err error, done func(error)) { done(err) }
	c, loads := newCache[int](4*entryBytes, set.NewQueue("a download", 1, 8), clock, judge), 0
	load := func() (int, error) { loads++; return 0, nil }
	for read := make([]int64, readers); slices.Min(read) < blocks*parts; now.Mono += 100 * time.Millisecond {
		for n := range int32(readers) {
			id, r := wire.PartitionID{Partition: n}, ref{pos: read[n] / parts}
			if r.pos == blocks {
				continue
			}
			if _, err := c.get(id, r, continuing, load); err == errBusy {
				t.Fatal("a reader was refused")
			} else if err == nil {
				if read[n]++; read[n]%parts == 0 {
					c.demote(id, r)
				}
			}
		}
		if set.Drain(); slices.Max(read)-slices.Min(read) > parts || now.Mono > time.Minute {
			t.Fatalf("some readers starve: %v", read)
		}
	}
	if loads != readers*blocks {
		t.Errorf("%d loads of %d blocks", loads, readers*blocks)
	}
}
