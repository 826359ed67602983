package repl

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// overwritten returns a cluster whose log has a=1 and b=1, and from offset 2 on a=2.
func overwritten(t *testing.T) *cluster {
	c := newCluster(t, Settings{Log: storage.Options{Compacted: true}})
	c.put("a", "1")
	c.put("b", "1")
	c.put("a", "2")
	return c
}

func (c *cluster) put(key, value string) {
	b := wire.NewBuilder(wire.BuilderOptions{Topic: testID.Topic, Partition: testID.Partition})
	_, err := b.Add(1, []byte(key), []byte(value), nil)
	c.must(err)
	buf, err := b.Build()
	c.must(err)
	c.submit(c.state.Leader, Write{Acks: wire.AcksAll, Batch: buf.B})
	c.run(10)
}

func (c *cluster) maintain(id wire.NodeID, work func(*storage.Log, mem.Now) error) {
	c.nodes[id].p.Maintain(work, c.must)
	c.run(15_000) // for a recovery point
}

func (c *cluster) seal(id wire.NodeID) {
	c.maintain(id, func(l *storage.Log, _ mem.Now) error { return l.Roll() })
}

// compact runs a pass to its end, or else abandons it after its first swap.
func (c *cluster) compact(id wire.NodeID, finish bool) {
	c.seal(id)
	c.maintain(id, func(l *storage.Log, now mem.Now) error {
		pass := l.PlanCompaction(storage.CompactOptions{Stable: l.View().End()}, now)
		defer pass.Close()
		for {
			_, err := pass.Step(1 << 20)
			c.must(err)
			if done, err := pass.Apply(now); done || err != nil || !finish {
				return err
			}
		}
	})
	c.want("the compacted log", c.records(id), "[b=1 a=2]")
}

func (c *cluster) records(id wire.NodeID) (all []string) {
	for b := range wire.Batches(c.read(id, 0, c.view(id).End)) {
		c.must(b.Records(new(wire.Decoder), func(r *wire.Record) error {
			all = append(all, fmt.Sprintf("%s=%s", r.Key, r.Value))
			return nil
		}))
	}
	return all
}

func (c *cluster) rewind(to wire.Offset, leader wire.NodeID) {
	c.state.RewindEpoch, c.state.RewindOffset = c.state.LeaderEpoch+1, to
	c.elect(leader)
	c.run(8000)
}

// copyFromLeader replaces the disk of node 2.
func (c *cluster) copyFromLeader() {
	c.wipe(2)
	c.setISR(1, 3)
	c.start(2)
	c.run(8000)
}

// loseFirstSegment makes node 2 repair its log.
func (c *cluster) loseFirstSegment() {
	c.seal(2)
	c.kill(2)
	c.must(c.nodes[2].fs.Remove(partitionPath + "/00000000000000000000.log"))
	c.start(2)
	c.run(15_000)
}

// copyFirstBatch is copyFromLeader, but leaves node 2 isolated with one batch.
func (c *cluster) copyFirstBatch() {
	c.tamper = func(resp *peer.ReplicaFetchResponse) {
		for i := range resp.Results {
			if r := &resp.Results[i]; len(r.Data) > 0 {
				r.Data = r.Data[:wire.Batch(r.Data).Len()]
				c.held[2] = [4]bool{1: true, 3: true}
			}
		}
	}
	c.copyFromLeader()
	c.tamper = nil
	c.want("the end of the copy", c.view(2).End, 1)
}

// waysToLoseAValue make node 2 drop a=1 in favour of a=2. Node 3 keeps both.
var waysToLoseAValue = map[string]func(*cluster){
	"a whole pass":      func(c *cluster) { c.compact(2, true) },
	"an abandoned pass": func(c *cluster) { c.compact(2, false) },
	"a power cut in a pass": func(c *cluster) {
		c.compact(2, false)
		c.cutPower(2, vfs.CrashNone)
		c.start(2)
		c.run(0)
	},
	"a copy of a compacted log": func(c *cluster) {
		c.compact(1, true)
		c.copyFromLeader()
	},
	"a repair from a compacted log": func(c *cluster) {
		c.compact(1, true)
		c.loseFirstSegment()
	},
	"a copy inside the ISR": func(c *cluster) {
		c.compact(1, true)
		c.wipe(2)
		c.start(2)
		c.run(8000)
	},
	"a copy that meets a full disk": func(c *cluster) {
		c.compact(1, true)
		c.copyWithFault("open:superseded", syscall.ENOSPC)
	},
	"a repair that meets a full disk": func(c *cluster) {
		c.compact(1, true)
		c.seal(2)
		c.kill(2)
		c.must(c.nodes[2].fs.Remove(segmentPath(0)))
		c.nodes[2].fs.Fail("open:superseded", 1, syscall.ENOSPC)
		c.start(2)
		c.run(15_000)
	},
}

// copyWithFault is copyFromLeader onto a disk that fails one call.
func (c *cluster) copyWithFault(call string, err error) {
	c.wipe(2)
	c.nodes[2].fs.Fail(call, 1, err)
	c.setISR(1, 3)
	c.start(2)
	c.run(8000)
}

func TestFailedUpdateOfTheSupersededMarker(t *testing.T) {
	c := overwritten(t)
	c.compact(1, true)
	c.copyWithFault("rename:superseded", syscall.EIO)
	c.want("error", wire.CodeOf(c.view(2).Err), "OFFLINE")
}

func TestVoidedRecordsGiveBackTheValuesTheyReplaced(t *testing.T) {
	for name, lose := range waysToLoseAValue {
		t.Run("failback after "+name, func(t *testing.T) {
			c := overwritten(t)
			lose(c)
			c.want("before", c.records(2), "[b=1 a=2]")
			c.rewind(2, 3)
			c.want("after", c.records(2), "[a=1 b=1]")
		})
		t.Run("planned switch after "+name, func(t *testing.T) { // it voids nothing, so nothing is copied again
			c := overwritten(t)
			lose(c)
			c.rewind(3, 2)
			c.want("after", c.records(2), "[b=1 a=2]")
		})
	}
}

func TestFailbackDuringTheCopyOfACompactedLog(t *testing.T) {
	c := overwritten(t)
	c.compact(1, true)
	c.copyFirstBatch()
	c.heal()
	c.rewind(2, 3)
	c.want("after", c.records(2), "[a=1 b=1]")
}

func TestNoRepairFromAReplicaThatMissedTheFailback(t *testing.T) {
	c := overwritten(t)
	c.compact(1, true)
	c.nodes[1].stale = true
	c.rewind(2, 3)
	c.setISR(1, 2, 3) // so that node 1 is asked first
	c.loseFirstSegment()
	c.want("after", c.records(2), "[a=1 b=1]")
}

// Mirrors, restores and salvage fill gaps with empty batches.
func TestGapsInAPlainLogAreNoCompaction(t *testing.T) {
	c := overwritten(t)
	c.compact(1, true)
	c.settings = Settings{}
	c.copyFromLeader()
	c.rewind(2, 2)
	c.want("after", c.records(2), "[b=1]")
}

func TestRewindOfALogThatWasTrimmedToItsEnd(t *testing.T) {
	c := newCluster(t, Settings{})
	c.put("a", "1")
	c.put("b", "1")
	c.elect(1, 2, 3) // the trim then leaves no epoch that has written
	c.run(1000)
	c.trim(2)
	c.run(15_000)
	c.elect(1, 2, 3)
	c.run(1000)
	c.want("the last epoch with records", c.view(1).Log.EpochBefore(2), wire.NoEpoch)
	c.rewind(0, 1)
	for id := wire.NodeID(1); id <= 3; id++ {
		c.want("the end after the rewind", c.view(id).End, 0)
	}

	c.setISR(1, 2, 3)
	c.put("c", "1")
	c.elect(1, 2, 3)
	c.run(1000)
	c.trim(1)
	c.run(15_000)
	c.elect(1, 2, 3)
	c.run(1000)
	c.want("the end after a later trim", c.view(1).End, 1)
}
