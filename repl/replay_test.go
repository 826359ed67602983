package repl

import (
	"path"
	"testing"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// missedBatch restarts node 3, cut off from the others, with a damaged header in
// the only batch of producer 7. That batch is at offset 3, and in no snapshot.
func missedBatch(t *testing.T) *cluster {
	c := newCluster(t, smallSegments)
	c.send(8, 0)
	c.send(7, 0)
	c.write(1, acksAll, 9)
	c.restartWithout(3, 6)
	return c
}

// restartWithout restarts node 3, cut off from the others and without snapshots, with a
// damaged header in the batch of the first segment that has the offsets from from to to.
func (c *cluster) restartWithout(from, to wire.Offset) {
	c.run(4000)
	r, err := c.view(3).Log.Find(from, to, 1)
	c.must(err)
	r.Done()
	c.kill(3)
	c.must(c.nodes[3].fs.FlipBit(segmentPath(0), r.Off+20, 1))
	files, err := c.nodes[3].fs.ReadDir(partitionPath)
	c.must(err)
	for _, f := range files {
		if path.Ext(f.Name) == ".producers" {
			c.must(c.nodes[3].fs.Remove(path.Join(partitionPath, f.Name)))
		}
	}
	c.isolate(3)
	c.start(3)
	c.want("damage", c.view(3).Log.Damage(), []storage.CorruptRange{{From: from, To: to}})
}

// A transaction must not stay open because its marker was trimmed before the repair.
func TestMissedMarkerIsTrimmed(t *testing.T) {
	for _, start := range []wire.Offset{3, 4, 9} { // within the marker's segment, and beyond it
		c := newCluster(t, smallSegments)
		c.write(1, acksAll, 1)
		c.writeTxn(1, 0, Write{})
		c.submit(1, Write{Acks: acksAll, Batch: wire.Marker{Producer: wire.FirstTxnProducer, Number: 1, Commit: true}.Batch(testID, at(0).Wall)})
		c.write(1, acksAll, 9)
		c.kill(3) // the start empties the journal, which would restore the marker
		c.start(3)
		c.restartWithout(2, 3)
		c.elect(1, 2)
		c.trim(start)
		c.run(4000)
		c.converge()
		v := c.view(3)
		c.want("start, stable, incomplete", []any{v.Start, v.Stable, v.incomplete}, []any{start, v.End, false})
	}
}

func TestLeaderWaitsForItsProducerState(t *testing.T) {
	for _, restart := range []bool{false, true} {
		c := missedBatch(t)
		if n := c.nodes[3]; restart { // from a snapshot, so recovery does not see the damage
			c.run(0)
			c.must(n.dir.Close(n.set.Close()[n.dir]))
			c.start(3)
		}
		c.elect(3, 1, 2)
		retry := c.send(7, 0)
		c.want("retry, ready, stable", []any{retry, c.view(3).Ready(), c.view(3).Stable}, "[NOT_LEADER false 0]")
		c.converge()
		c.want("after the repair", []any{c.send(7, 0), c.view(3).Ready(), c.view(3).Stable}, "[3 true 15]")
	}
}

func TestIncompleteLeaderResigns(t *testing.T) {
	for want, isr := range map[string][]wire.NodeID{"0-0": {3, 1, 2}, "": {3, 1}} {
		c := missedBatch(t)
		c.nodes[3].fs.Fail(vfs.OpRename, 0, storage.ErrDiskFull) // the repair cannot end
		c.frozen = true
		c.heal()
		c.elect(isr...)
		c.run(2000)
		c.want("requests for another leader", c.ranges(3, LeaderUnfit), want)
	}
}

func TestLeaderServesOnceDamageIsLost(t *testing.T) {
	c := missedBatch(t)
	c.flip(1, 3)
	c.flip(2, 3)
	c.heal()
	c.elect(3, 1, 2)
	c.run(3000)
	c.want("write", c.write(3, acksAll, 1), 15)
}

// A snapshot of the old state must not outlive the replay, whichever stage its
// checkpoint has reached. A truncation would go back to it.
func TestCheckpointAcrossReplay(t *testing.T) {
	for _, stage := range []string{"captured", "running", "written"} {
		c := missedBatch(t)
		n := c.nodes[3]
		n.stuck = true
		c.run(0)
		n.p.log.storage.Checkpoint(at(c.ms)).Discard() // the next one takes a snapshot
		checkpointer, log := n.p.dir.checkpointer, &n.p.log.checkpoints
		log.Capture(at(c.ms))
		log.MarkChanged()
		var running *storage.Checkpoint
		switch stage {
		case "running":
			running = checkpointer.BeginSync(log)
		case "written":
			checkpointer.FinishSync(log, checkpointer.BeginSync(log))
		}
		c.heal()
		c.run(500)
		c.want("repaired", c.ranges(3, LogRepaired), "3-6")
		if running != nil {
			checkpointer.FinishSync(log, running)
			c.must(n.p.dir.disk.Err())
			c.run(100)
		}
		c.isolate(3)
		c.elect(3, 1, 2)
		c.want("divergent write", c.write(3, acksOne, 1), 15)
		n.stuck = false
		c.run(4000)
		c.elect(1, 2)
		c.converge()
		c.elect(3, 1, 2)
		c.want("duplicate, "+stage, c.send(7, 0), 3)
	}
}
