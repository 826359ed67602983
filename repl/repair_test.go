package repl

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl/internal/repair"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

func segmentPath(base wire.Offset) string { return fmt.Sprintf("%s/%020d.log", partitionPath, base) }

// flip damages the records of the batch at offset.
func (c *cluster) flip(id wire.NodeID, offset wire.Offset) {
	c.Helper()
	v := c.view(id)
	r, err := v.Log.Find(offset, v.End, 1)
	c.must(err)
	defer r.Done()
	c.must(c.nodes[id].fs.FlipBit(r.R.(vfs.File).Name(), r.Off+wire.HeaderSize+3, 1))
}

func (c *cluster) shorten(id wire.NodeID, base wire.Offset, size int64) {
	c.Helper()
	f, err := c.nodes[id].fs.Open(segmentPath(base), vfs.ReadWrite)
	c.must(err)
	defer f.Close()
	c.must(f.Truncate(size))
}

// discover reads a damaged batch, as a consumer or the scrub would.
func (c *cluster) discover(id wire.NodeID, offset wire.Offset) {
	c.Helper()
	_, _, err := repair.ReadVerified(c.view(id).Log, offset, offset+1)
	c.want("read", wire.CodeOf(err), "CORRUPT")
	c.nodes[id].p.publisher.ReportDamage()
}

func TestBitFlipInTransit(t *testing.T) {
	c := newCluster(t, Settings{})
	c.tamper = func(r *peer.ReplicaFetchResponse) {
		if len(r.Results) > 0 && len(r.Results[0].Data) > 0 {
			r.Results[0].Data[wire.HeaderSize] ^= 1
			c.tamper = nil
		}
	}
	c.want("write", c.write(1, acksAll, 1), 0)
	c.want("refetched and not reported", []any{c.nodes[2].set.ReplicationStats().CorruptFetches, c.ranges(2, ReplicaFailed)}, "[1 ]")
	c.converge()
}

func TestRepairFromPeers(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.write(1, acksAll, 10)
	for _, d := range [][2]int{{1, 1}, {2, 1}, {3, 2}, {1, 3}, {2, 9}} { // no copy of the first segment is whole
		c.flip(wire.NodeID(d[0]), wire.Offset(d[1]))
	}
	c.discover(1, 1)
	c.discover(2, 9) // in the active segment
	c.discover(3, 2)
	c.want("write meanwhile", c.write(1, acksAll, 1), 10)
	c.converge()
	c.want("repaired on the leader", c.ranges(1, LogRepaired), "1-2 3-4")
	c.cutPower(2, vfs.CrashAny)
	c.start(2)
	c.converge()
}

func TestLeaderDamageIsNotReplicated(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.write(1, acksAll, 10)
	c.flip(1, 5)
	c.wipe(3)
	c.setISR(1, 2)
	c.start(3)
	c.converge()
	c.want("repaired", []any{c.ranges(1, LogRepaired), c.ranges(3, LogRepaired)}, "[5-6 ]")
}

func TestUncommittedDamageMovesLeadership(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.isolate(1)
	c.write(1, acksAll, 1)
	o := c.submit(1, Write{Acks: acksAll, Batch: testBatch(t, 0, 0, 1, 20<<10, "too large for a copy in memory")})
	c.run(0)
	c.flip(1, 1)
	c.heal()
	c.run(4000)
	c.want("write, request for another leader", []any{o, c.ranges(1, LeaderUnfit)}, "[waiting 0-0]")
	c.elect(2, 3)
	c.converge()
	c.want("truncated", c.ranges(1, LogTruncated), "1-2")
}

func TestFreshBatchesReplicateWithoutTheFile(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.isolate(1)
	o := c.write(1, acksAll, 2)
	c.flip(1, 1)
	c.heal()
	c.run(4000)
	c.want("write", o, "1")
	c.discover(1, 1)
	c.converge()
	c.want("repaired", c.ranges(1, LogRepaired), "1-2")
}

func TestRepairOfMissingFiles(t *testing.T) {
	f := func(trim, intactEnd wire.Offset, lose func(*cluster)) {
		t.Helper()
		c := newCluster(t, smallSegments)
		c.send(7, 0)
		c.write(1, acksAll, 5)
		c.elect(1, 2, 3)
		c.write(1, acksAll, 9) // segments begin at 0, 6, 10 and 14
		c.trim(trim)
		c.run(4000)
		c.kill(3)
		c.setISR(1, 2)
		lose(c)
		c.want("trusted", c.start(3), false)
		_, end := c.nodes[3].p.IntactEnd()
		c.want("intact end", end, intactEnd)
		c.converge()
		c.kill(3)
		c.want("trusted after the repair", c.start(3), true)
		c.elect(3, 1, 2)
		c.want("duplicate", c.send(7, 0), 0)
	}
	remove := func(bases ...wire.Offset) func(*cluster) {
		return func(c *cluster) {
			for _, base := range bases {
				c.must(c.nodes[3].fs.Remove(segmentPath(base)))
			}
		}
	}
	f(0, 17, remove(6, 10))
	f(1, 17, remove(0)) // the start lies inside a batch
	f(0, 14, remove(14))
	f(0, 0, remove(0, 6, 10, 14))
	f(0, 15, func(c *cluster) { c.shorten(3, 14, 300) })
	f(0, 14, func(c *cluster) { c.shorten(3, 14, 0) })
	f(0, 17, func(c *cluster) { c.shorten(3, 6, 0) })
	f(8, 17, func(c *cluster) { c.shorten(3, 6, 300) })
}

func TestRepairAroundTrimmedDamage(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.write(1, acksAll, 6)
	c.flip(2, 0)
	c.flip(2, 3)
	c.trim(2)
	c.run(4000)
	c.discover(2, 3)
	c.converge()
}

func TestFollowerSkipsLostRecordsUntilADonorReturns(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.write(1, acksAll, 2)
	c.send(7, 0)
	c.write(1, acksAll, 5)
	c.kill(2)
	c.wipe(3)
	c.setISR(1)
	c.flip(1, 2)
	c.start(3)
	c.run(8000)
	c.want("ISR, damage, write", []any{c.state.ISR, c.view(3).Log.Damage(), c.write(1, acksAll, 1)}, "[[1 3] [{2 5}] 10]")
	c.start(2)
	c.converge()
	c.elect(3, 1, 2)
	c.want("duplicate of a skipped batch", c.send(7, 0), 2)
}

// Adjacent damage forms one range, even across segments.
func TestUnrepairableSegmentDoesNotBlockTheNext(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.write(1, acksAll, 14) // segments begin at 0, 4, 8 and 12
	c.run(4000)
	for _, d := range [][2]int{{1, 2}, {2, 2}, {3, 2}, {3, 3}} {
		c.flip(wire.NodeID(d[0]), wire.Offset(d[1]))
	}
	c.kill(3)
	c.setISR(1, 2)
	c.must(c.nodes[3].fs.Remove(segmentPath(4)))
	c.start(3)
	c.discover(3, 2)
	c.discover(3, 3)
	c.run(8000)
	c.want("ISR, repaired", []any{c.state.ISR, c.ranges(3, LogRepaired)}, "[[1 2 3] 4-8]")
}

func TestProducerStateSurvivesCrashDuringRepair(t *testing.T) {
	testenv.Sequential(t)
	for steps := range 40 {
		c := newCluster(t, smallSegments)
		c.write(1, acksAll, 2)
		c.send(7, 0)
		c.write(1, acksAll, 5)
		c.kill(2)
		c.wipe(3)
		c.setISR(1)
		c.flip(1, 2)
		c.start(3) // skips the producer's batch
		c.run(8000)
		c.start(2)
		step := func() {
			if all := c.actions(); len(all) > 0 {
				all[0]()
			} else {
				c.ms += 500
			}
		}
		for i := 0; i < 10_000 && c.ranges(3, LogRepaired) == ""; i++ {
			step()
		}
		c.want("repaired", c.ranges(3, LogRepaired), "2-5")
		for range steps {
			step()
		}
		c.kill(3)
		c.start(3)
		c.converge()
		_, err := c.nodes[3].fs.Stat(partitionPath + "/replay-due")
		c.want("the marker is gone", err != nil, true)
		c.kill(3)
		c.start(3)
		c.elect(3, 1, 2)
		c.want(fmt.Sprintf("duplicate after a crash at step %d", steps), c.send(7, 0), 2)
	}
}

func TestLostSegmentAboveTheRecoveryPoint(t *testing.T) {
	for _, base := range []wire.Offset{0, 4} {
		c := newCluster(t, smallSegments)
		c.write(1, acksAll, int(base)+2)
		c.kill(2)
		c.must(c.nodes[2].fs.Remove(segmentPath(base)))
		c.want("trusted", c.open(2).p.Trusted(), false)
		c.kill(2)
		c.want("after another crash", c.start(2), false)
		c.converge()
	}
}

// The only record of where an epoch begins may be in the segment that is lost.
func TestRepairOfALostEpochStart(t *testing.T) {
	for before := 1; before <= 7; before++ {
		c := newCluster(t, smallSegments)
		c.write(1, acksAll, before)
		c.elect(1, 2, 3)
		c.write(1, acksAll, 14-before)
		c.run(4000)
		c.kill(3)
		c.setISR(1, 2)
		c.must(c.nodes[3].fs.Remove(segmentPath(wire.Offset(before / 4 * 4))))
		c.must(c.nodes[3].fs.Remove(partitionPath + "/leader-epoch-checkpoint"))
		c.flip(1, 12) // node 3 has the only intact copy
		c.flip(2, 12)
		c.start(3)
		c.run(8000)
		c.discover(1, 12)
		c.discover(2, 12)
		c.converge()
		c.kill(3)
		c.start(3)
		for end := range wire.Offset(15) {
			c.want("epoch", c.view(3).Log.EpochBefore(end), c.view(1).Log.EpochBefore(end))
		}
	}
}

func TestRepairRetriesSoonAfterAChange(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.write(1, acksAll, 10)
	c.run(4000)
	c.kill(3)
	c.setISR(1, 2)
	c.flip(1, 1)
	c.flip(2, 1)
	c.discover(2, 1)
	c.run(70_000)
	c.elect(1, 2)
	c.run(500)
	c.frozen = true
	c.start(3)
	c.run(4000)
	c.want("repaired", c.ranges(2, LogRepaired), "1-2")
}

func TestDamagedTailWaitsForASuccessor(t *testing.T) {
	f := func(name string, before, everySecond func(*cluster)) {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, smallSegments)
			c.write(1, acksAll, 2)
			c.kill(2)
			c.kill(3)
			c.setISR(1)
			c.write(1, wire.AcksLeader, 1)
			c.flip(1, 2)
			c.discover(1, 2)
			before(c)
			c.start(2)
			run := func(seconds int) {
				for range seconds {
					c.run(1000)
					everySecond(c)
				}
			}
			run(22)
			asked := c.ranges(1, LeaderUnfit)
			run(5)
			c.want("follower's end, still asking", []any{c.view(2).End, c.ranges(1, LeaderUnfit) != asked}, "[2 true]")
			run(13)
			c.want("follower's end after the wait", c.view(2).End, 3)
		})
	}
	idle := func(*cluster) {}
	f("new damage", idle, idle)
	f("old damage", func(c *cluster) { c.run(40_000) }, idle)
	f("changing metadata", idle, func(c *cluster) { c.setISR(c.state.ISR...) })
}

func TestNoRepairWithoutTheReplayMarker(t *testing.T) {
	c := newCluster(t, smallSegments)
	c.send(7, 0)
	c.write(1, acksAll, 9)
	c.run(4000)
	c.kill(3)
	c.setISR(1, 2)
	c.must(c.nodes[3].fs.Remove(segmentPath(0)))
	c.nodes[3].fs.Fail("open:replay-due", 0, syscall.EMFILE)
	c.start(3)
	c.run(8000)
	c.want("repaired", c.ranges(3, LogRepaired), "")
	c.nodes[3].fs.Heal()
	c.converge()
}

// Silence or an empty response would let the requester give the records up.
func TestDonorSaysWhyItSendsNothing(t *testing.T) {
	c := newCluster(t, Settings{})
	c.write(1, acksAll, 1)
	read := func(req peer.ReplicaReadRequest) *outcome {
		o := &outcome{"waiting"}
		req.ID, req.To = testID, 1
		rpc.CallLocal(c.nodes[1].set.ServePeer, &req, new(peer.ReplicaReadResponse), func(_ *mem.Buf, err error) { o.set(0, err) })
		return o
	}
	o := read(peer.ReplicaReadRequest{RewindEpoch: 1})
	c.run(0)
	c.want("before it has followed a failback", o, "BUSY")
	for range 17 {
		o = read(peer.ReplicaReadRequest{})
	}
	c.want("beside 16 other reads", o, "BUSY")
}
