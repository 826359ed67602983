package repl

import (
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
)

func TestOnlyFollowersDropTheirPages(t *testing.T) {
	testenv.Medium(t)
	c := newCluster(t, Settings{Flush: Sync, WarmTail: 2 << 20})
	var dropped [4]int64
	for _, n := range c.nodes[1:] {
		n.fs.BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpDropCache {
				dropped[n.id] += op.N
			}
			return nil
		})
	}
	write6MiB := func() (droppedMiB []int64) {
		clear(dropped[:])
		for range 12 {
			c.submit(c.state.Leader, Write{Acks: acksAll, Batch: testBatch(c, 0, 0, 1, 512<<10, "v")})
			c.run(0)
		}
		for _, n := range dropped[1:] {
			droppedMiB = append(droppedMiB, (n+1<<19)>>20)
		}
		return droppedMiB
	}

	c.want("dropped", write6MiB(), "[0 4 4]")
	c.elect(2, 1, 3)
	c.run(0)
	c.want("dropped after a leader change", write6MiB(), "[4 0 6]")
	for _, n := range c.nodes[1:] {
		n.p.Configure(Settings{Flush: Sync, WarmTail: 2 << 20, Log: storage.Options{CacheBytes: 1 << 30}})
	}
	c.want("dropped with cache.bytes", write6MiB(), "[0 0 0]")
	c.converge()
}
