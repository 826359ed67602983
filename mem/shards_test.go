package mem

import (
	"sync"
	"sync/atomic"
	"testing"
)

const shardedCalls = 8 * 2000

// whileSplitting calls f from several goroutines, and split in the middle of that.
func whileSplitting(split func(), f func(i int)) {
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for i := range shardedCalls / 8 {
				if i == 500 {
					split()
				}
				if i%100 == 0 {
					shardNumbers.Get() // moves this core to another shard
				}
				f(i)
			}
		})
	}
	wg.Wait()
}

func TestShardedSums(t *testing.T) {
	var c Counter
	var l Latency
	whileSplitting(c.shards.split, func(int) { c.Add(3) })
	whileSplitting(l.shards.split, func(int) { l.Record(LatencyBounds[2]) })
	if counts, sum := l.Read(); c.Load() != 3*shardedCalls || counts[2] != shardedCalls || sum != shardedCalls*LatencyBounds[2] {
		t.Fatalf("counter %d; latencies %v, sum %v", c.Load(), counts, sum)
	}
}

func TestShardedBudget(t *testing.T) {
	const limit = 1 << 20
	b := NewSharedBudget(limit)
	var held atomic.Int64
	whileSplitting(b.credits.split, func(i int) {
		if n := int64(limit) >> (i % 20); b.TryTake(n) {
			if held.Add(n) > limit {
				t.Error("the budget is exceeded")
			}
			held.Add(-n)
			b.Give(n)
		}
	})
	if used := b.Used(); used != 0 || !b.TryTake(limit) || b.TryTake(1) || b.Used() != limit {
		t.Fatalf("idle credit was not reclaimed: %d bytes used, then %d", used, b.Used())
	}
}

func TestShardedPool(t *testing.T) {
	p, passed := NewPool("sharded"), make(chan *Buf, 8)
	whileSplitting(p.caches.split, func(i int) {
		b := p.Get(2 + i)
		b.B[0], b.B[1+i] = byte(i), byte(i)
		passed <- b
		if b = <-passed; b.B[0] != b.B[len(b.B)-1] || b.Shared() {
			t.Error("a buffer was given out twice")
		}
		b.Release()
	})
	p.Get(1 << 20).Release()
	if s := p.Stats(); s.Live != 0 || s.LiveBytes != 0 || s.Gets != shardedCalls+1 || s.Misses > s.Gets/2 {
		t.Fatalf("%+v", s)
	}
	p.Trim()
	if p.Trim(); p.Stats().KeptBytes != 0 {
		t.Fatalf("after Trim: %+v", p.Stats())
	}
}
