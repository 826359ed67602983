package repl

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const acksAll, acksOne = wire.AcksAll, 1

// smallSegments holds four of the cluster's batches in a segment.
var smallSegments = Settings{Log: storage.Options{SegmentBytes: 900, IndexInterval: 1}}

func TestAcksWaitForTheISR(t *testing.T) {
	for _, mode := range []FlushMode{Async, Interval, Sync} {
		c := newCluster(t, Settings{Flush: mode})
		c.want("write, without waiting out a long poll", c.write(1, acksAll, 1), 0)
		c.want("write to a follower", c.write(2, acksAll, 1), "NOT_LEADER")
		c.isolate(3)
		all := c.write(1, acksAll, 1)
		c.want("acks=1 behind acks=all", c.write(1, acksOne, 1), 2)
		woken := false
		c.must(c.nodes[1].p.Await(&Waiter{From: 1, MinBytes: 300, Wake: func() { woken = true }}))
		c.want("acks=all, high watermark, consumer", []any{all, c.view(1).Committed, woken}, "[waiting 1 false]")
		c.want("flushed early", c.view(1).Flushed > 0, mode == Sync)
		c.heal()
		c.run(0)
		c.want("after the heal", []any{all, woken}, "[1 true]")
		c.converge()
	}
}

func TestSlowDiskLeavesISRInSyncMode(t *testing.T) {
	c := newCluster(t, Settings{Flush: Sync})
	c.nodes[3].stuck = true
	o := c.write(1, acksAll, 1)
	c.run(4900)
	c.want("before the lag time", o, "waiting")
	c.run(200)
	c.want("after it", []any{o, c.state.ISR}, "[0 [1 2]]")
	epoch := c.state.PartitionEpoch
	c.run(10_000)
	c.want("partition epoch", c.state.PartitionEpoch, epoch)
	c.nodes[3].stuck = false
	c.converge()
}

func TestISRShrinks(t *testing.T) {
	c := newCluster(t, Settings{})
	c.held[1][3] = true // requests arrive, responses do not
	o := c.write(1, acksAll, 1)
	c.run(5100)
	c.want("one-way link", []any{o, c.state.ISR}, "[0 [1 2]]")
	c.converge()

	c.isolate(2)
	c.run(8000)
	c.want("idle and silent", c.state.ISR, "[1 3]")
	c.converge()

	c.nodes[1].p.Configure(Settings{LagRecords: 3})
	c.isolate(3)
	c.want("at the record limit", c.write(1, acksAll, 3), "waiting")
	c.want("above it", c.write(1, acksAll, 1), 4)
	c.converge()

	c.isolate(3)
	o = c.write(1, acksAll, 1)
	c.setISR(1, 2)
	c.run(0)
	c.want("fenced by the controller", o, 5)
}

func TestMinISR(t *testing.T) {
	c := newCluster(t, Settings{})
	c.isolate(1)
	o := c.send(7, 0)
	c.run(5100)
	c.want("appended", o, "NOT_ENOUGH_REPLICAS_AFTER_APPEND")
	c.want("retried", c.send(7, 0), "NOT_ENOUGH_REPLICAS")
	c.want("acks=1", c.write(1, acksOne, 1), 3)
	c.want("high watermark", c.view(1).Committed, 0)
	c.want("requests for another leader", c.ranges(1, LeaderUnfit), "")
	c.converge()
	c.want("retried again", []any{c.send(7, 0), c.view(1).End}, "[0 4]")
}

func TestProposedMemberHoldsTheHighWatermark(t *testing.T) {
	c := newCluster(t, Settings{})
	c.frozen = true
	c.setISR(1, 2)
	c.run(500)
	c.want("proposals", len(c.proposals), 1)
	c.cutPower(3, vfs.CrashNone)
	o := c.write(1, acksAll, 1)
	c.run(10_000)
	c.want("while the outcome is unknown", o, "waiting")
	c.frozen = false // refuses it, and the leader hears only TIMEOUT
	c.run(500)
	c.want("after a new partition epoch", []any{o, c.state.ISR}, "[0 [1 2]]")
}

func TestOldPositionDoesNotJoin(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 2)
	c.isolate(3)
	c.setISR(1, 2)
	c.run(1000)
	c.want("ISR", c.state.ISR, "[1 2]")
}

func TestFollowerJoinsUnderConstantLoad(t *testing.T) {
	c := newCluster(t, Settings{})
	c.state.MinISR = 1
	c.setISR(1)
	for range 20 { // the leader is always one write ahead
		c.held[1][2], c.held[2][1] = false, true
		c.write(1, acksOne, 1)
		c.held[1][2], c.held[2][1] = true, false
		c.write(1, acksOne, 1)
		c.ms += 10
	}
	c.want("ISR", c.state.ISR, "[1 2 3]")
}

func TestTrimsDoNotOutrunAJoiningFollower(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 20)
	c.isolate(3)
	c.setISR(1, 2)
	c.trim(5)
	c.run(3000)
	c.heal()
	c.nodes[3].stuck = true // it has every record, but is one trim behind
	c.run(500)
	o := c.trim(10)
	c.run(3000)
	c.want("a trim waits for the joining follower", []any{o, c.state.ISR}, "[waiting [1 2]]")
	c.nodes[3].stuck = false
	c.converge()
	c.want("trim", o, 10)
}

// A new leader of an idle, emptied log forgets the epoch of its followers' last
// batch. That must not cost them their place in the ISR, whichever side is slower.
func TestIdleFollowersOutliveTheirLastEpoch(t *testing.T) {
	for _, st := range []Settings{{}, smallSegments} {
		for slow := wire.NodeID(1); slow <= 3; slow++ {
			c := newCluster(t, st)
			c.write(1, acksAll, 20)
			c.elect(2, 1, 3)
			c.run(1000)
			c.nodes[slow].stuck = true
			c.trim(20)
			c.run(3000)
			c.nodes[slow].stuck = false
			c.run(30_000)
			settled := c.state.PartitionEpoch
			c.nodes[2].p.Maintain(func(l *storage.Log, _ mem.Now) error {
				l.NoteEpoch(0) // only publishes a view, as a roll does
				return nil
			}, c.must)
			c.run(0)
			c.nodes[2].p.source.MarkChanged() // as any follower's report does
			c.nodes[2].p.loop.Poll()
			c.run(30_000)
			c.want("ISR size and partition epoch", []any{len(c.state.ISR), c.state.PartitionEpoch}, []any{3, settled})
			c.want("the next write", c.write(2, acksAll, 1), 20)
		}
	}
}

func TestDeposedLeader(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 2)
	c.nodes[1].stale = true
	c.held[1][2], c.held[1][3] = true, true
	lost := c.write(1, acksAll, 3)
	c.elect(2, 3)
	c.run(0)
	c.heal() // responses of the old epoch arrive now
	c.want("new leader", c.write(2, acksAll, 6), 7)
	c.run(10_000)
	c.want("old leader", []any{lost, c.view(1).Committed, c.ranges(3, LogTruncated)}, "[waiting 2 ]")
	c.nodes[1].stale = false
	c.setISR(2, 3)
	c.converge()
	c.want("after stepping down", []any{lost, c.ranges(1, LogTruncated)}, "[TIMEOUT 2-5]")

	fenced := c.submit(2, Write{Batch: testBatch(t, 0, 0, 1, 0, "x"), Acks: acksAll, Fenced: true, Epoch: 0})
	c.run(0)
	c.want("write for an older epoch", fenced, "NOT_LEADER")
}

func TestNewLeaderIsReadyAtItsEpochStart(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 2)
	c.kill(1)
	c.kill(2)
	c.start(2) // with a high watermark of 0
	c.isolate(3)
	c.elect(2, 3)
	c.run(100)
	c.want("end, ready", []any{c.view(2).End, c.view(2).Ready()}, "[2 false]")
	c.heal()
	c.run(0)
	c.want("high watermark, ready", []any{c.view(2).Committed, c.view(2).Ready(), c.ranges(2, LeaderReady)}, "[2 true 0-0]")
}

func TestTruncationByEpoch(t *testing.T) {
	// Each step elects a node, which writes so many records that nobody copies.
	f := func(shared int, steps [][2]int, want string) {
		t.Helper()
		c := newCluster(t, smallSegments)
		c.write(1, acksAll, shared)
		c.isolate(1, 2, 3)
		for _, s := range steps {
			c.elect(wire.NodeID(s[0]))
			c.run(0)
			c.write(wire.NodeID(s[0]), acksOne, s[1])
			c.run(2500) // recovery points cover them
		}
		c.converge()
		c.want("truncations of node 2", c.ranges(2, LogTruncated), want)
		c.write(1, acksAll, 1)
		c.kill(2)
		c.want("trusted", c.start(2), true)
		c.converge()
		c.want("after a restart", c.ranges(2, LogTruncated), want)
	}
	f(3, [][2]int{{1, 2}}, "")                                 // behind
	f(3, [][2]int{{2, 2}, {1, 0}}, "3-5")                      // ahead
	f(10, [][2]int{{2, 2}, {1, 3}}, "10-12")                   // forked
	f(3, [][2]int{{1, 4}, {2, 9}, {1, 0}}, "3-12")             // forked, with the newer epoch
	f(4, [][2]int{{2, 2}, {1, 3}, {2, 2}, {1, 1}}, "6-8 4-6")  // interleaved: two rounds
	f(0, [][2]int{{2, 5}, {1, 2}}, "0-5")                      // no common record
	f(3, [][2]int{{1, 2}, {2, 0}, {1, 0}, {2, 0}, {1, 0}}, "") // epochs without records
}

func TestOnlyUncleanElectionTruncatesCommitted(t *testing.T) {
	for _, unclean := range []bool{true, false} {
		c := newCluster(t, Settings{})
		c.send(7, 0)
		c.isolate(3)
		c.setISR(1, 2)
		c.want("committed", c.send(7, 3), 3)
		c.run(3000)
		if !unclean {
			c.elect(3)
			c.heal()
			c.run(1000)
			c.want("the replica keeps its records", []any{c.view(1).Err, c.view(1).End, c.ranges(1, LeaderStale)}, "[<nil> 6 3-6]")
			continue
		}
		c.electUnclean(3)
		c.converge()
		c.want("lost", c.ranges(1, LogTruncated), "3-6")
		c.elect(1, 2, 3)
		c.want("producer state", []any{c.send(7, 0), c.send(7, 6), c.send(7, 3), c.view(1).End}, "[0 OUT_OF_ORDER_SEQUENCE 3 6]")
	}
}

func TestEmptyFollowerGivesUpTheStartOfALostHistory(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 2)
	c.isolate(3)
	c.setISR(1, 2)
	c.write(1, acksAll, 3)
	c.trim(5)
	c.run(4000)
	c.wipe(2)
	c.start(2)
	c.run(1000)
	c.want("restarted at", c.view(2).Start, 5)
	c.electUnclean(3)
	c.write(3, acksOne, 6)
	c.converge()
	c.want("starts", []any{c.view(1).Start, c.view(2).Start}, "[0 0]")
}

func TestHighWatermarkSurvivesRestart(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 2)
	c.isolate(3)
	c.write(1, acksOne, 3)
	c.run(3000)
	c.kill(2)
	v := c.open(2).p.View()
	c.want("after a crash", []any{v.Committed, v.End}, "[2 5]")
	n := c.nodes[1]
	c.must(n.dir.Close(n.set.Close()[n.dir]))
	v = c.open(1).p.View()
	c.want("after a clean stop", []any{v.Committed, v.End}, "[2 5]")
}

func TestTrimAndRestartFromLeader(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.send(7, 0)
	c.write(1, acksAll, 9)
	c.send(8, 0)
	c.isolate(3)
	o := c.trim(13) // inside a batch
	c.run(4000)
	c.want("while an in-sync replica has not heard of it", o, "waiting")
	c.converge()
	c.want("trim", o, 13)
	c.cutPower(2, vfs.CrashNone)
	c.start(2)
	c.want("start after a power cut", c.view(2).Start, 13)

	c.wipe(3)
	c.setISR(1, 2)
	c.want("a wiped replica is trusted", c.start(3), false)
	c.converge()
	c.kill(3)
	c.start(3)
	c.elect(3, 1, 2)
	c.want("start and duplicates", []any{c.view(3).Start, c.send(7, 0), c.send(8, 0), c.send(7, 3)}, "[13 0 12 15]")
}

func TestFollowersAdoptRetention(t *testing.T) {
	st := smallSegments
	st.Log.RetentionBytes = 1000
	c := newCluster(t, st)
	c.write(1, acksAll, 20)
	c.run(15_000)
	c.want("starts", []any{c.view(1).Start, c.view(2).Start, c.view(3).Log.FirstBase()}, "[12 12 12]")
}

func TestDrain(t *testing.T) {
	c := newCluster(t, Settings{})
	c.isolate(3)
	o, drained := c.write(1, acksAll, 1), 0
	c.nodes[1].p.Drain(time.Second, func() { drained++ })
	late := c.write(1, acksAll, 1)
	c.want("draining", []any{o, late, drained}, "[waiting NOT_LEADER 0]")
	c.heal()
	c.run(0)
	c.want("drained", []any{o, drained}, "[0 1]")
	c.nodes[1].p.Resume()
	c.isolate(3)
	c.want("resumed", c.write(1, acksOne, 1), 1)
	c.nodes[1].p.Drain(time.Second, func() { drained++ })
	c.run(1100)
	c.want("after the timeout", drained, 2)
}

func TestCatchUpThrottle(t *testing.T) {
	c := newCluster(t, Settings{})
	c.nodes[2].set.SetCatchUpRate(1)
	c.want("an in-sync follower is not throttled", c.write(1, acksAll, 200), 199)
	c.wipe(3)
	c.setISR(1, 2)
	c.start(3)
	c.nodes[3].set.SetCatchUpRate(4000)
	c.run(5000)
	if got := c.nodes[3].set.ReplicationStats().BytesIn; got < 18_000 || got > 22_000 {
		t.Fatalf("fetched %d bytes in 5 s at 4000 bytes/s", got)
	}
	c.nodes[3].set.SetCatchUpRate(0)
	c.run(500)
	c.want("ISR", c.state.ISR, "[1 2 3]")
}

func TestCatchUpThrottleSparesOldReplicas(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 1)
	c.kill(3)
	c.setISR(1, 2)
	c.write(1, acksAll, 200)
	c.start(3)
	c.nodes[3].set.SetCatchUpRate(1)
	c.run(500)
	c.want("ISR with an old replica", c.state.ISR, "[1 2 3]")

	c.wipe(3)
	c.setISR(1, 2)
	c.start(3)
	c.nodes[3].set.SetCatchUpRate(4000)
	c.run(2000)
	c.want("ISR with a new replica", c.state.ISR, "[1 2]")
}

func TestIdlePartitionCostsNothing(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 1)
	c.converge()
	positions, epoch := c.positions, c.state.PartitionEpoch
	c.run(60_000)
	c.want("positions sent, partition epoch, timer", []any{c.positions, c.state.PartitionEpoch, c.nodes[1].p.loop.timerAt}, []any{positions, epoch, "0s"})
	c.want("progress", c.nodes[1].p.Progress()[2], ReplicaProgress{Node: 3, InSync: true, End: 1, Flushed: 1, HighWatermark: 1})
}

func TestFollowerSurvivesFullDisk(t *testing.T) {
	c := newCluster(t, Settings{})
	c.nodes[3].fs.SetCapacity(4096)
	o := c.write(1, acksAll, 1)
	c.run(5100)
	c.want("write", []any{o, c.state.ISR}, "[0 [1 2]]")
	c.nodes[3].fs.SetCapacity(0)
	c.converge()
}

func TestTrust(t *testing.T) {
	f := func(modes []FlushMode, fault func(*cluster), want bool) {
		t.Helper()
		c := newCluster(t, Settings{Flush: modes[0]})
		for _, c.settings.Flush = range modes {
			c.nodes[2].p.Configure(c.settings)
			c.write(1, acksAll, 2)
		}
		fault(c)
		c.want("trusted", c.open(2).p.Trusted(), want)
		c.kill(2)
		c.want("after a crash before registration", c.start(2), want)
		c.kill(2)
		c.want("after registration", c.start(2), true)
	}
	power := func(c *cluster) { c.cutPower(2, vfs.CrashNone) }
	f([]FlushMode{Async}, func(c *cluster) { c.kill(2) }, true)
	f([]FlushMode{Async}, power, false)
	f([]FlushMode{Interval}, power, false)
	f([]FlushMode{Sync}, power, true)
	f([]FlushMode{Async, Sync}, power, true)
	f([]FlushMode{Sync, Async}, func(c *cluster) { power(c); c.settings.Flush = Sync }, false)
	f([]FlushMode{Sync}, func(c *cluster) { c.wipe(2) }, false)
	f([]FlushMode{Sync}, func(c *cluster) { c.flip(2, 0); c.kill(2) }, false)
	f([]FlushMode{Async}, func(c *cluster) { c.kill(2); c.shorten(2, 0, 330) }, true) // an interrupted append
}

// TestPowerCutDuringLogEdit cuts the power after every disk operation of a
// truncation and of a restart from the leader's log start.
func TestPowerCutDuringLogEdit(t *testing.T) {
	testenv.Sequential(t)
	for _, trim := range []wire.Offset{0, 9} {
		c := newCluster(t, smallSegments)
		c.send(7, 0)
		c.write(1, acksAll, 5)
		c.isolate(1)
		c.send(7, 3)
		c.write(1, acksOne, 6)
		c.run(2500)
		c.elect(2, 3)
		c.write(2, acksAll, 12)
		c.trim(trim)
		c.run(4000)
		var disks []*vfs.MemFS
		fs := c.nodes[1].fs
		fs.AfterOp(func(vfs.Op) {
			if c.nodes[1].p.log.editor.OwnsLog() && fs.Pending() > 0 {
				disks = append(disks, fs.Crash(vfs.CrashAny))
			}
		})
		c.converge()
		if len(disks) < 10 {
			t.Fatalf("only %d crash points", len(disks))
		}
		for _, disk := range disks {
			c.cutPower(1, vfs.CrashNone)
			c.nodes[1].fs = disk
			c.elect(2, 3)
			c.start(1)
			c.want("damage, committed records kept", []any{c.view(1).Log.Damage(), c.view(1).End >= 8}, "[[] true]")
			c.converge()
			c.elect(1, 2, 3)
			c.want("producer state", []any{c.send(7, 0), c.send(7, 6)}, "[0 OUT_OF_ORDER_SEQUENCE]")
		}
	}
}

// TestRandomHistories mixes writes, elections, crashes and network faults under a
// random schedule. After every step, each replica's committed records must be
// those first committed at their offsets, and every ISR member must have them all.
func TestRandomHistories(t *testing.T) {
	testenv.Sequential(t)
	seeds := 150
	if testenv.Quick() {
		seeds = 15
	}
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			st := smallSegments
			st.Flush, st.LagTime = FlushMode(seed%3), time.Second
			c, rng := newCluster(t, st), rand.New(rand.NewPCG(uint64(seed), 0))
			h := randomRun{cluster: c, batches: map[wire.Offset][]byte{}}
			for range 1500 {
				if all := c.actions(); len(all) > 0 && rng.IntN(6) > 0 {
					all[rng.IntN(len(all))]()
				} else {
					h.disturb(rng)
				}
				h.check()
			}
			for _, n := range c.nodes[1:] {
				n.stale = false
			}
			c.setISR(c.state.ISR...)
			c.converge()
			h.checked = [4]wire.Offset{}
			h.check()
		})
	}
}

type randomRun struct {
	*cluster
	batches   map[wire.Offset][]byte
	committed wire.Offset
	checked   [4]wire.Offset
}

func (h *randomRun) disturb(rng *rand.Rand) {
	id := wire.NodeID(1 + rng.IntN(3))
	others := slices.DeleteFunc(slices.Clone(h.state.ISR), func(n wire.NodeID) bool { return n == id })
	switch n := rng.IntN(100); {
	case n < 45:
		h.sequence++
		h.submit(id, Write{Acks: []int8{acksOne, acksAll}[n%2], Batch: testBatch(h, 0, 0, 1, 100, fmt.Sprint(h.sequence))})
	case n < 80:
		h.ms += rng.IntN(300)
	case n < 83:
		h.held[id][1+rng.IntN(3)] = true
	case n < 87:
		h.heal()
	case n < 91:
		h.nodes[id].stale = n == 87
		h.nodes[id].p.Assign(h.state)
	case n < 93:
		h.trim(wire.Offset(rng.Int64N(int64(h.committed) + 1)))
	case n < 97 && len(others) < len(h.state.ISR):
		h.elect(append([]wire.NodeID{id}, others...)...)
	case n >= 97 && len(others) > 0:
		[]func(wire.NodeID){h.kill, h.wipe, func(id wire.NodeID) { h.cutPower(id, vfs.CrashAny) }}[n-97](id)
		h.elect(others...)
		h.start(id)
		h.checked[id] = 0
	}
}

func (h *randomRun) check() {
	for _, n := range h.nodes[1:] {
		v := n.p.View()
		h.must(v.Err)
		if n.p.log.editor.OwnsLog() {
			continue
		}
		for o := max(h.checked[n.id], v.Start); o < v.Committed; o++ {
			b := h.read(n.id, o, o+1)
			if first, ok := h.batches[o]; ok && !bytes.Equal(b, first) {
				h.Fatalf("node %d has another committed record at offset %d", n.id, o)
			}
			h.batches[o] = b
		}
		h.checked[n.id], h.committed = v.Committed, max(h.committed, v.Committed)
		if slices.Contains(h.state.ISR, n.id) && v.End < h.committed {
			h.Fatalf("node %d is in the ISR and ends at %d, below %d", n.id, v.End, h.committed)
		}
	}
}

func TestElectedRightAfterRestartingItsLog(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.isolate(3)
	c.setISR(1, 2)
	c.write(1, acksAll, 9)
	c.trim(9)
	c.run(4000)
	for c.heal(); c.view(3).Start == 0 && c.ms < 10_000; {
		if all := c.actions(); len(all) > 0 {
			all[0]()
		} else {
			c.ms += 50
		}
	}
	c.isolate(3)
	c.elect(3, 1, 2)
	c.run(0)
	v := c.view(3)
	c.want("start, high watermark, end", []any{v.Start, v.Committed, v.End, v.Ready()}, "[9 9 9 true]")
	c.converge()
}

// Node 1 keeps a tail that it could commit, were it elected before it truncates.
func TestNewLeaderDoesNotRuleOutALongerLog(t *testing.T) {
	for _, isr := range [][]wire.NodeID{{2, 1, 3}, {2}, nil} {
		c := newCluster(t, Settings{})
		c.write(1, acksAll, 1)
		c.isolate(1, 3)
		c.write(1, acksAll, 2)
		old := c.view(1).Epoch
		if isr == nil {
			c.electUnclean(2)
		} else {
			c.elect(isr...)
		}
		c.run(10)
		c.want("before the followers match", c.view(2).MayLack(old), isr != nil)
		c.converge()
		c.want("afterwards", c.view(2).MayLack(old), false)
	}
}

// The batches in flight may be all that a leader remembers of a producer, and never
// reach the follower.
func TestRestartedLogKnowsProducerWithBatchesInFlight(t *testing.T) {
	for inFlight := range int32(6) {
		c := newCluster(t, smallSegments)
		c.isolate(3)
		c.setISR(1, 2)
		c.send(7, 0)
		c.send(7, 3)
		c.write(1, acksAll, 9)
		c.trim(15)
		c.run(4000)
		c.kill(2)
		for i := range inFlight {
			c.send(7, 6+3*i)
		}
		c.tamper = func(resp *peer.ReplicaFetchResponse) {
			for i := range resp.Results {
				if r := &resp.Results[i]; len(r.Data) > 0 {
					r.Code, r.Data = wire.CodeDiskSlow, nil
				}
			}
		}
		c.heal()
		c.run(2000)
		c.tamper = nil
		c.elect(3, 1)
		c.want(fmt.Sprint("retry after ", inFlight, " lost batches"), c.send(7, 6), 15)
	}
}

func TestThrottleIsNoFollowerDelay(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 1)
	c.isolate(3)
	c.setISR(1, 2)
	c.write(1, acksAll, 200)
	c.wipe(3)
	c.heal()
	c.start(3)
	c.nodes[3].set.SetCatchUpRate(4000)
	for range 8 {
		c.run(250)
		_, outside := c.nodes[1].set.TakeFollowerDelays(3)
		c.want("the delay of a throttled follower", outside, "0s")
	}
	c.nodes[3].set.SetCatchUpRate(0)
	c.isolate(3)
	c.run(1500)
	c.heal()
	c.run(500)
	_, outside := c.nodes[1].set.TakeFollowerDelays(3)
	c.want("a delay counts without the throttle", outside > 0, true)
}

func TestLeaderAcksWaitForTheISRDuringAStall(t *testing.T) {
	c := newCluster(t, Settings{})
	n := c.nodes[1]
	n.set.SetStalled(n.p.Dir(), true)
	c.want("with working followers", c.write(1, acksOne, 1), 0)
	c.isolate(3)
	o := c.write(1, acksOne, 1)
	c.want("with a late follower", o, "waiting")
	n.set.SetStalled(n.p.Dir(), false)
	c.run(0)
	c.want("after the stall", o, 1)
	n.set.SetStalled(n.p.Dir(), true)
	c.isolate(2)
	c.setISR(1)
	c.want("without a successor", c.write(1, acksOne, 1), 2)
}
