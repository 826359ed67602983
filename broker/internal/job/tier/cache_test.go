package tier

import (
	"log/slog"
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
			_, err := c.get(wire.PartitionID{}, ref{key: key, pos: pos}, true, func() (int, error) { return 0, nil })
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
