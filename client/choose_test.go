package client

import (
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// TestAllAreWatched: a record that comes to any partition of a consumer that waits is
// returned without any time passing, however many they are and whatever its bounds.
func TestAllAreWatched(t *testing.T) {
	for _, o := range []ConsumerOptions{{}, {PartitionBytes: 1 << 20}, {RequestBytes: 4 << 10}, {BufferBytes: 4 << 10}} {
		for _, n := range []int{1, 2, 9, 12, 300} {
			bubble(t, map[string]int{"t": n}, func(t *testing.T, b *fake) {
				x := newConsumer(t, b.client(t), o)
				if err := x.AssignTopic(t.Context(), "t", Range{}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(fetchersPerNode * x.o.MaxWait / recalls)
				rnd := rand.New(rand.NewPCG(1, 0))
				for range 30 {
					p, after := rnd.IntN(n), time.Duration(1+rnd.IntN(400))*time.Millisecond
					due := time.Now().Add(after)
					time.AfterFunc(after, func() { b.put("t", p, wire.None, []int64{1}) })
					if m := take(t, t.Context(), x); int(m.Partition) != p || time.Since(due) != 0 {
						t.Fatalf("%+v: partition %d of %d got a record; one of %d came after %v", o, p, n, m.Partition, time.Since(due))
					}
				}
			})
		}
	}
}

// TestNewcomerIsAskedFor: a partition that is assigned, resumed or sought does not wait
// for the end of the others' long polls, and those are given up at a bounded rate.
func TestNewcomerIsAskedFor(t *testing.T) {
	const n = 500
	bubble(t, map[string]int{"quiet": n, "t": 1}, func(t *testing.T, b *fake) {
		b.put("t", 0, wire.None, []int64{1})
		x := newConsumer(t, b.client(t), ConsumerOptions{})
		for p := range int32(n) {
			if err := x.Assign(t.Context(), "quiet", p, Range{}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(x.o.MaxWait / n)
		}
		if got := b.count(wire.APIFetch); got > recalls+2*fetchersPerNode {
			t.Fatalf("%d fetches while partitions were assigned one by one", got)
		}
		f := func(what string, do func() error) {
			t.Helper()
			time.Sleep(50 * time.Millisecond)
			began := time.Now()
			if err := do(); err != nil {
				t.Fatal(err)
			}
			if take(t, t.Context(), x); time.Since(began) > x.o.MaxWait/recalls {
				t.Fatalf("%s: its record came after %v", what, time.Since(began))
			}
		}

		f("assigned", func() error { return x.Assign(t.Context(), "t", 0, Range{}) })
		f("sought", func() error { return x.Seek(t.Context(), "t", 0, Start()) })
		x.Pause("t", 0)
		b.put("t", 0, wire.None, []int64{2})
		f("resumed", func() error { return x.Resume("t", 0) })
	})
}

// TestBackOffRecallsNothing: a partition that was told to wait leaves the long poll of
// the others alone.
func TestBackOffRecallsNothing(t *testing.T) {
	bubble(t, map[string]int{"t": 2}, func(t *testing.T, b *fake) {
		x := newConsumer(t, b.client(t), ConsumerOptions{})
		for p := range int32(2) {
			b.intercept(func(c *rpc.Call) bool {
				refuse := p == 0 && c.API == wire.APIFetch
				if refuse {
					c.ReplyError(&wire.Error{Code: wire.CodeQuota, RetryAfter: time.Second})
				}
				return refuse
			})
			if err := x.Assign(t.Context(), "t", p, Range{}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		time.Sleep(x.o.MaxWait / 2)
		if n := b.count(wire.APIFetch); n != 2 {
			t.Fatalf("%d fetches, want one that was refused and one that is parked", n)
		}
	})
}

// TestTwoAtOnce: of long backlogs two requests are on their way, each for one partition.
func TestTwoAtOnce(t *testing.T) {
	bubble(t, map[string]int{"t": 4}, func(t *testing.T, b *fake) {
		for i := range 40 {
			b.put("t", i%4, wire.None, nil, make([]byte, 40<<10))
		}
		x := newConsumer(t, b.client(t), ConsumerOptions{RequestBytes: 64 << 10, MaxRecords: 3})
		if err := x.AssignTopic(t.Context(), "t", Range{}); err != nil {
			t.Fatal(err)
		}
		for round := range 3 {
			synctest.Wait()
			b.net.Stall(fakeAddr, round == 2)
			if _, err := x.Poll(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		if len(x.flying) != 2 || len(x.flying[0].asked) != 1 || len(x.flying[1].asked) != 1 {
			t.Errorf("%d requests are on their way, or one is for several partitions", len(x.flying))
		}
		b.net.Stall(fakeAddr, false)
	})
}

// TestBacklogsTakeTurns: where each batch fills an answer, no partition gets far ahead
// of another, a record of a quiet one does not wait for them, and few answers are
// fetched ahead.
func TestBacklogsTakeTurns(t *testing.T) {
	const rounds, request = 12, 64 << 10
	for _, n := range []int{2, 5, 40} {
		bubble(t, map[string]int{"t": n + 1}, func(t *testing.T, b *fake) {
			for i := range n * rounds {
				b.put("t", i%n, wire.None, nil, make([]byte, 40<<10))
			}
			x := newConsumer(t, b.client(t), ConsumerOptions{RequestBytes: request, MaxRecords: 1})
			if err := x.AssignTopic(t.Context(), "t", Range{}); err != nil {
				t.Fatal(err)
			}
			for i := range n*rounds + 1 {
				if i == 3*n {
					b.put("t", n, wire.None, []int64{1})
				}
				synctest.Wait()
				if got := x.served - uint64(i); got > 4 {
					t.Fatalf("%d partitions: %d batches are fetched ahead", n, got)
				}
				m := take(t, t.Context(), x)
				if int(m.Partition) == n && i > 4*n+4 || int(m.Offset) > i/n+4 {
					t.Fatalf("%d partitions: record %d is %d@%d", n, i, m.Partition, m.Offset)
				}
			}
		})
	}
}
