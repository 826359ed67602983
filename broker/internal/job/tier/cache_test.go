package tier

import (
	"log/slog"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health/healthtest"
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

// A lineRig is a cache with room for one entry.
type lineRig struct {
	*cache[*node]
	set   *work.Set
	clock mem.Now
	loads []func(error) // end those that have begun
}

func newLineRig() *lineRig {
	r := new(lineRig)
	now := func() mem.Now { return r.clock }
	r.set = work.NewSet(now, slog.Default())
	r.cache = newCache[*node](entryBytes, r.set.NewQueue("a download", 1, 8), now,
		func(_ wire.PartitionID, _ ref, _ error, done func(error)) { r.loads = append(r.loads, done) })
	return r
}

func (r *lineRig) ask(key string) error {
	_, err := r.get(wire.PartitionID{}, ref{key: key}, false, func() (*node, error) { return nil, nil })
	r.set.Drain()
	return err
}

func (r *lineRig) pass(d time.Duration) {
	r.clock.Mono += d
	r.set.Wheel().Advance(r.clock.Mono)
	r.set.Drain()
}

func TestLinePassesAReaderThatNeverReturns(t *testing.T) {
	for _, jump := range []int64{0, 1 << 40, -1 << 40} {
		r := newLineRig()
		r.ask("gone")
		r.loads[0](nil)
		r.ask("next")
		r.clock.Wall += jump
		for want := 1; want <= 2; want++ {
			r.pass(claimLifetime / 2)
			if len(r.loads) != want {
				t.Fatalf("wall clock %d: %d loads after %v, want %d", jump, len(r.loads), r.clock.Mono, want)
			}
		}
		r.loads[1](nil)
		noError(t, r.ask("next"))
	}
}

func TestReadersBehindASlowStore(t *testing.T) {
	r, woken := newLineRig(), false
	tier := newTreeRig(t).Tier
	tier.nodes = r.cache
	r.ask("slow")
	r.ask("gone").(*entry[*node]).Notify(func() { woken = true })
	for r.clock.Mono <= slowRead {
		healthtest.Want(t, tier.monitor.reportSlowReads, r.clock)
		r.ask("patient")
		r.pass(time.Second)
	}
	healthtest.Want(t, tier.monitor.reportSlowReads, r.clock, "tier_slow")
	if !woken || r.overdue(slowRead) != 2 {
		t.Fatalf("the absent reader was woken: %t; %d loads are overdue; want true and 2", woken, r.overdue(slowRead))
	}
	for i, key := range []string{"slow", "patient"} {
		r.loads[i](nil)
		noError(t, r.ask(key))
	}
	healthtest.Want(t, tier.monitor.reportSlowReads, r.clock)
	if len(r.loads) != 2 || len(r.queued) != 0 {
		t.Errorf("%d loads, and %d in line; want 2 and 0", len(r.loads), len(r.queued))
	}
}
