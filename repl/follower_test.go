package repl

import (
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// newUncommittedCluster has three flushed, uncommitted records of epoch 1 on node 2, which is isolated.
func newUncommittedCluster(t *testing.T) *cluster {
	c := newCluster(t, Settings{Flush: Sync})
	c.isolate(3)
	c.elect(1, 2, 3)
	c.write(1, acksAll, 3)
	c.isolate(2)
	return c
}

// apply gives a follower a result as if its leader had sent it.
func (c *cluster) apply(id wire.NodeID, r peer.ReplicaResult) {
	p := c.nodes[id].p
	p.loop.Post(func(now mem.Now) { p.follower.Apply(&r, now) })
	c.run(0)
}

func TestRecordsThatMayBeCommittedGoToQuarantine(t *testing.T) {
	f := func(r peer.ReplicaResult, tiered bool, unclean, unverified wire.Epoch, want string) {
		t.Helper()
		c := newUncommittedCluster(t)
		c.state.Tiered, c.state.UncleanEpoch, c.state.UnverifiedEpoch = tiered, unclean, unverified
		c.elect(1, 2, 3)
		c.apply(2, r)
		c.want("end, quarantined", []any{c.view(2).End, c.ranges(2, LogQuarantined)}, []any{r.Offset, want})
	}

	truncate := peer.ReplicaResult{Code: wire.CodeTruncated, Epoch: 1, Offset: 1}
	f(truncate, false, 0, 0, "")
	f(truncate, false, 1, 1, "") // those elections precede the records
	f(truncate, false, 2, 0, "1-3")
	f(truncate, false, 0, 2, "1-3")

	restart := peer.ReplicaResult{Code: wire.CodeOutOfRange, Offset: 9}
	f(restart, false, 2, 0, "") // they have expired
	f(restart, true, 1, 1, "")
	f(restart, true, 2, 0, "0-3")
	f(restart, true, 0, 2, "0-3")
}

func TestNoTruncationWithoutTheCopyInQuarantine(t *testing.T) {
	c := newUncommittedCluster(t)
	c.electUnclean(1)
	c.nodes[2].fs.Fail("open:quarantine", 0, syscall.ENOSPC)
	c.apply(2, peer.ReplicaResult{Code: wire.CodeTruncated, Epoch: 1, Offset: 1})
	c.want("end, failure", []any{c.view(2).End, c.ranges(2, ReplicaFailed)}, "[3 1-0]")
}

func TestFailedEditTakesTheFollowerOffline(t *testing.T) {
	f := func(name string, edit func(*cluster)) {
		t.Helper()
		c := newUncommittedCluster(t)
		n := c.nodes[2]
		n.fs.BeforeOp(func(op vfs.Op) error {
			if op.Changes() && n.p.log.editor.OwnsLog() {
				return syscall.EIO
			}
			return nil
		})
		edit(c)
		c.want(name, []any{wire.CodeOf(c.view(2).Err), c.view(2).End, c.ranges(2, LogTruncated)}, "[OFFLINE 3 ]")
	}

	f("restart", func(c *cluster) { c.apply(2, peer.ReplicaResult{Code: wire.CodeTruncated, Epoch: 1, Offset: -1}) })
	f("skip", func(c *cluster) { c.apply(2, peer.ReplicaResult{Code: wire.CodeCorrupt, Epoch: 1, Offset: 5}) })
	f("rewind", func(c *cluster) { c.rewind(1, 1) })
}

func TestRestartWithoutDescriptorsIsRepeated(t *testing.T) {
	c := newUncommittedCluster(t)
	n, short := c.nodes[2], true
	n.fs.BeforeOp(func(op vfs.Op) error {
		if short && op.Kind == vfs.OpOpen && n.p.log.editor.OwnsLog() {
			return syscall.EMFILE
		}
		return nil
	})
	c.apply(2, peer.ReplicaResult{Code: wire.CodeTruncated, Epoch: 1, Offset: -1})
	c.want("truncated", c.ranges(2, LogTruncated), "")
	short = false
	c.heal()
	c.converge()
}

func TestTruncationWaitsForARunningFlush(t *testing.T) {
	c := newCluster(t, Settings{Flush: Sync})
	c.isolate(3)
	c.elect(1, 2, 3)
	n := c.nodes[2]
	n.stuck = true
	c.write(1, acksAll, 3)
	c.isolate(2)
	n.set.Step(Step{Kind: StepFlushStart, ID: n.p.name.ID}, at(c.ms))
	c.apply(2, peer.ReplicaResult{Code: wire.CodeTruncated, Epoch: 1, Offset: 1})
	c.want("flushing, end", []any{n.p.log.flush.Running(), c.view(2).End}, "[true 3]")
	n.stuck = false
	c.run(0)
	c.want("end, flushed", []any{c.view(2).End, c.view(2).Flushed}, "[1 1]")
}

func TestFollowerTrimsOnlyCommittedRecords(t *testing.T) {
	c := newUncommittedCluster(t)
	c.apply(2, peer.ReplicaResult{Start: 2, HighWatermark: 1})
	c.want("error, start", []any{c.view(2).Err, c.view(2).Start}, "[<nil> 1]")
}

func TestRewindGoesByTheEpochOfTheRecords(t *testing.T) {
	c := newUncommittedCluster(t)
	c.nodes[2].p.Maintain(func(l *storage.Log, _ mem.Now) error { l.NoteEpoch(2); return nil }, c.must)
	c.run(0)
	c.rewind(1, 1)
	c.want("end", c.view(2).End, 1)
}

// The move may delete a durable replica as soon as this one is in sync.
func TestAddedReplicaJoinsWithADurableCopy(t *testing.T) {
	c := newCluster(t, Settings{FlushEvery: time.Hour})
	c.write(1, acksAll, 3)
	c.wipe(3)
	c.state.Adding = true
	c.setISR(1, 2)
	c.frozen, c.nodes[3].stuck = true, true
	c.start(3)
	c.run(1000)
	c.want("end, proposals", []any{c.view(3).End, len(c.proposals)}, "[3 0]")
	c.nodes[3].stuck = false
	c.run(1000)
	c.want("flushed, proposals", []any{c.view(3).Flushed, len(c.proposals)}, "[3 1]")
	c.want("a later write", c.write(1, acksAll, 1), 3)
	c.want("flushed after it", c.view(3).Flushed, 3)
}

// While the marker may be on the disk, a power cut leaves the replica trusted.
func TestSyncModeLastsAsLongAsItsMarker(t *testing.T) {
	c := newCluster(t, Settings{})
	n := c.nodes[2]
	n.p.Configure(Settings{Flush: Sync})
	n.p.Turn(at(c.ms)) // starts to write the marker
	n.p.Configure(Settings{})
	n.p.Turn(at(c.ms))
	c.want("while the marker is written", n.p.log.flush.SyncMode(), true)
	n.fs.Fail("remove:sync-mode", 0, syscall.ENOSPC)
	c.run(1000)
	c.want("while it cannot be removed", n.p.log.flush.SyncMode(), true)
	n.fs.Heal()
	c.run(5000)
	c.want("afterwards", n.p.log.flush.SyncMode(), false)
}
