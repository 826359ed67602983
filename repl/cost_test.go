package repl

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/logtest"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// The figures of these tests are those of docs/contribute/write-path.md.

// batchCost writes single batches with a pause after each, and describes the work for one.
// Checkpoints and timers, which do not grow with the batches, are rounded away.
func batchCost(t *testing.T, mode FlushMode, pauseMillis int) string {
	const batches = 40
	c := newCluster(t, Settings{Flush: mode, FlushEvery: time.Hour})
	for _, n := range c.nodes[1:] {
		c.must(n.dir.RaiseLevel(storage.MaxLevel))
	}
	write := func(n int) {
		for range n {
			c.want("waits", c.write(1, acksAll, 1).text == "waiting", false)
			c.run(pauseMillis)
		}
	}
	write(5)
	c.requests, c.positions, c.empty = 0, 0, 0
	for _, n := range c.nodes[1:] {
		n.p.loop.iterations, n.p.upkeep.runs = 0, 0
		n.fs.ResetCounts()
	}
	write(batches)

	var routine []int64
	var upkeeps, reads int64
	for _, n := range c.nodes[1:] {
		routine = append(routine, (n.p.loop.iterations-n.p.upkeep.runs+batches/2)/batches)
		upkeeps += n.p.upkeep.runs
		reads += int64(n.fs.Count(vfs.OpRead))
	}
	if seconds := int64(batches * pauseMillis / 1000); upkeeps > 12*(1+seconds) {
		t.Errorf("%d iterations with upkeep in %d s", upkeeps, seconds)
	}
	return fmt.Sprintf("iterations %v, positions %d, reads %d", routine, c.positions/batches, reads/batches)
}

func TestWorkForEachBatch(t *testing.T) {
	f := func(mode FlushMode, pauseMillis int, want string) {
		t.Helper()
		if got := batchCost(t, mode, pauseMillis); got != want {
			t.Errorf("%v, every %d ms: got %q, want %q", mode, pauseMillis, got, want)
		}
	}
	f(Async, 1, "iterations [2 1 1], positions 2, reads 0")
	f(Sync, 1, "iterations [3 2 2], positions 2, reads 0")
	// After a pause the high watermark comes without records.
	f(Async, 600, "iterations [2 2 2], positions 2, reads 0")
}

func TestFlushedWriteTakesOneRequest(t *testing.T) {
	c := newCluster(t, Settings{Flush: Sync})
	c.write(1, acksAll, 3)
	c.requests, c.empty = 0, 0
	c.want("offset", c.write(1, acksAll, 10), 12)
	c.want("requests of two followers, empty responses", []int{c.requests, c.empty}, "[20 0]")
}

func TestIdleFollowersLearnTheHighWatermark(t *testing.T) {
	c := newCluster(t, Settings{Flush: Sync})
	c.write(1, acksAll, 3)
	c.run(600)
	for _, r := range c.nodes[1].p.Progress() {
		c.want(fmt.Sprint("high watermark of node ", r.Node, ", and as its leader shows it"), []any{c.view(r.Node).Committed, r.HighWatermark}, "[3 3]")
	}
}

// A batch allocates four Views: one for each append, and one for the commit. The rest is the test's transport.
func TestAllocationsForEachBatch(t *testing.T) {
	if mem.Checked {
		t.Skip("watching buffers allocates")
	}
	const partitions = 48
	clock, all := mem.NewClock(), []wire.NodeID{1, 2, 3}
	sets := map[wire.NodeID]*Set{}
	for _, node := range all {
		dir := testDir(t, vfs.OS(), t.TempDir()+"/data")
		sets[node] = NewSet(SetConfig{Dirs: []*storage.Dir{dir}, Clock: clock, Self: node,
			Call: func(to wire.NodeID, _ Lane, req, resp wire.Message, done func(*mem.Buf, error)) {
				rpc.CallLocal(sets[to].ServePeer, req, resp, done)
			}})
	}
	var leaders []*Partition
	var writes [][]Write
	acks := make(chan error, partitions)
	for _, node := range all {
		s := sets[node]
		defer s.Close()
		logtest.Want(t, "registration", s.Registered(1), nil)
		for n := range int32(partitions) {
			id := wire.PartitionID{Topic: testID.Topic, Partition: n}
			logtest.Want(t, "open", s.Open("t", id, s.dirs()[0].storage, Settings{FlushEvery: time.Hour}, true, clock.Now()), nil)
			s.Replica(id).Assign(Assignment{Leader: 1, Replicas: all, ISR: all, MinISR: 2})
			if node == 1 {
				leaders = append(leaders, s.Replica(id))
				writes = append(writes, []Write{{Batch: batchFor(t, id), Acks: acksAll, Done: func(_ storage.Appended, err error) { acks <- err }}})
			}
		}
	}
	round := func() {
		for i, p := range leaders {
			if p.Produce(writes[i]) {
				p.Enter(false)
			}
		}
		for _, p := range leaders {
			p.Leave()
		}
		for range leaders {
			if err := <-acks; err != nil {
				t.Fatal(err)
			}
		}
	}
	for range 300 { // until the lists of recent batches have their size
		round()
	}
	if n := testing.AllocsPerRun(100, round) / partitions; n > 5 {
		t.Errorf("%.1f allocations for each batch", n)
	}
}

func batchFor(t *testing.T, id wire.PartitionID) wire.Batch {
	b := wire.NewBuilder(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition})
	_, err := b.Add(0, nil, []byte("value"), nil)
	logtest.Want(t, "add record", err, nil)
	buf, err := b.Build()
	logtest.Want(t, "build batch", err, nil)
	return buf.B
}
