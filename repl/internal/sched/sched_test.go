package sched

import (
	"errors"
	"log/slog"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

// Any number of partitions is spread evenly, and each is due once per period.
func TestPhasesAreSpread(t *testing.T) {
	const parts = 8
	for _, n := range []int{1, 2, 3, 8, 12, 50, 1000} {
		for topic := range wire.TopicID(20) {
			var in [parts]int
			for i := range n {
				at := PhaseOf(wire.PartitionID{Topic: topic << 20, Partition: int32(i)})
				in[at.Last(time.Second-1, time.Second)*parts/time.Second]++
			}
			for _, got := range in {
				if got > n/parts+2 {
					t.Fatalf("%d partitions of topic %d: %v", n, topic<<20, in)
				}
			}
		}
	}
	for i := range 50 {
		at, times, now := PhaseOf(wire.PartitionID{Partition: int32(i)}), 0, time.Duration(0)
		for now < 100*time.Second {
			step := time.Duration(i+1) * 7 * time.Millisecond
			if at.Passed(now, now+step, time.Second) {
				times++
			}
			now += step
		}
		if times < 99 || times > 101 {
			t.Fatalf("partition %d came up %d times in %v", i, times, now)
		}
	}
}

func TestPoolIsBoundedAndOrdered(t *testing.T) {
	rt := NewRuntime(nil, nil)
	p := NewPool(rt)
	var order []int
	for i := range 100 {
		p.Submit(func() { order = append(order, i) })
	}
	if len(order) > 0 || len(rt.spawned) != maxWorkers {
		t.Fatalf("%d jobs ran early, %d workers", len(order), len(rt.spawned))
	}
	rt.RunSpawned()
	if len(order) != 100 || !slices.IsSorted(order) || p.workers != 0 {
		t.Fatalf("ran %v, %d workers left", order, p.workers)
	}
}

func TestGuardKeepsFirstPanic(t *testing.T) {
	wakes := 0
	g := NewGuard(NewRuntime(nil, slog.New(slog.DiscardHandler)), Name{}, func() { wakes++ })
	if err := g.Run("work", func() error { return syscall.EIO }); err != syscall.EIO || g.Err() != nil {
		t.Fatalf("an error became %v, %v", err, g.Err())
	}
	for _, v := range []string{"first", "second"} {
		if err := g.Run("work", func() error { panic(v) }); !errors.Is(err, ErrPanic) {
			t.Fatalf("a panic became %v", err)
		}
	}
	if g.Err().Error() != "panic: first" || wakes != 2 {
		t.Fatalf("%v, %d wake-ups", g.Err(), wakes)
	}
}
