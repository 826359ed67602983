package clustersim

import (
	"io"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// noiseKey marks the records outside transactions, which a power cut may take.
const noiseKey = "noise"

// runOutages plays a takeover whose standby first goes through drills and power cuts of the source.
// The source is then lost by a power cut too.
func runOutages(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	w := &takeover{c: c, source: c.newSite()}
	c.workloads, w.source.blackouts = []workload{w}, true
	return c.play(func() {
		c.found(3, 3)
		c.await("the mirror has no cut", w.awaitCut)
		if c.OneIn("plan outages", 3) {
			c.faults.scheduleFaults()
			c.After(2*faultTime, c.faults.end) // without a pause in them, no cut may ever be stored
		}
		for n := 0; n < 2 && c.Violation == ""; n++ {
			if c.OneIn("plan outages", 2) {
				w.drill()
			} else {
				w.cutPower(false)
				w.awaitCopy()
			}
		}
		w.cutPower(!c.OneIn("plan outages", 3))
		if c.OneIn("plan outages", 2) {
			w.runUntilRewind()
		}
		for _, n := range w.source.nodes {
			w.source.severed = append(w.source.severed, n.id)
		}
		w.lost = true
		c.promoteMirror(true, func(wire.Offset) { w.promoted = true })
		c.Run(c.Now.Mono + 2*time.Second)
		w.writeNoise() // into the offsets that the source has lost
	})
}

// cutPower first pauses the clerks, since their transactions flush the logs.
// If late, the standby first has time to take the unflushed records into its cut.
func (w *takeover) cutPower(late bool) {
	c, client := w.c, w.source.newClient()
	c.Run(c.Now.Mono + 300*time.Millisecond)
	w.lost = true
	c.settle(healTime, func() string {
		if w.working > 0 {
			return "a clerk is at work"
		}
		return ""
	})
	if late {
		client.awaitReleases(w.topic, orderPartitions) // those flush too
		req := &wire.AlterTopicRequest{Request: c.newID(), Name: mirroredTopic, Set: []wire.Setting{{Key: "flush", Value: "async"}, {Key: "flush.interval", Value: "8s"}}}
		c.await("the source's topic is being altered", func(done func()) {
			client.insist(req, req.API().NewResponse(), func(err error) {
				c.expect(err)
				done()
			})
		})
	}
	w.writeNoise()
	if late {
		c.Run(c.Now.Mono + 1500*time.Millisecond)
	}
	w.source.faults.blackOut(nil)
	w.lost, w.working = false, len(w.clerks)
	for _, k := range w.clerks {
		k.restart()
	}
}

func (w *takeover) writeNoise() {
	c, client := w.c, w.source.newClient()
	for n := range 6 + c.Rand("outages").Int32N(40) {
		id := wire.PartitionID{Topic: w.topic, Partition: n % orderPartitions}
		b := c.keyedBatch(wire.BuilderOptions{Topic: id.Topic, Partition: id.Partition}, []byte(noiseKey))
		req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, Batches: []wire.Batch{b}}
		client.callLeader(id, req, new(wire.ProduceResponse), func(error) {})
		c.Run(c.Now.Mono + 20*time.Millisecond)
	}
}

// runUntilRewind returns before the standby can take another cut, or gives up if nothing was lost.
func (w *takeover) runUntilRewind() {
	c := w.c
	before := c.image.TableVersion(coord.LostTailTable)
	for n := 0; n < 2000 && c.image.TableVersion(coord.LostTailTable) == before; n++ {
		c.Run(c.Now.Mono + 5*time.Millisecond)
	}
}

// drill lets the standby deliver the time-outs that fall due, while the clerks work in the source.
func (w *takeover) drill() {
	c := w.c
	c.await("the drill's promotion has not ended", func(done func()) { c.promoteMirror(true, func(wire.Offset) { done() }) })
	c.Run(c.Now.Mono + c.Between("outages", 0, time.Second))
	c.await("the drill has not ended", c.createMirror)
	w.awaitCopy()
	c.Count("standby returned from a drill")
}

// awaitCopy waits until the standby has reached a cut with an order that is yet to be taken.
// No topic may stop, unless the manual leaves its rewind to the operator.
func (w *takeover) awaitCopy() {
	c, client, next := w.c, w.c.newClient(), w.clerks[0].next+2
	rewinding := false
	c.await("the mirror has not continued", func(done func()) {
		var poll func()
		poll = func() {
			resp := new(wire.DescribeMirrorsResponse)
			client.callAny(&wire.DescribeMirrorsRequest{Name: mirroredTopic}, resp, func(err error) {
				if err == nil && resp.Mirrors[0].State == wire.MirrorFailed {
					if rewinding = rewinding || w.rewindEmptiesRefilledReplica(); !rewinding {
						c.Violate("the mirror has failed: %s", resp.Mirrors[0].Problem())
					}
					req := &wire.AlterMirrorRequest{Action: wire.MirrorRewind, Spec: wire.MirrorSpec{Name: mirroredTopic}}
					client.callAny(req, new(wire.AlterMirrorResponse), func(error) { c.After(200*time.Millisecond, poll) })
					return
				}
				w.clerks[0].finished(client, func(n wire.Offset) {
					if err != nil || n < next || len(resp.Mirrors[0].Cut.Topics) == 0 {
						c.After(200*time.Millisecond, poll)
						return
					}
					done()
				})
			})
		}
		client.createCoordinators([]wire.CoordinatorKind{wire.GroupCoordinator}, poll)
	})
	if c.image.TableVersion(coord.LostTailTable) != 0 {
		c.Count("standby gave up a lost tail")
	}
}

// rewindEmptiesRefilledReplica reports whether a replica of the standby was refilled with compacted batches and
// caught up beyond what the source has kept. It cannot know whether the lost records replaced those that it lacks.
// The replica's own compaction is no excuse, since that must wait for the source's flush.
func (w *takeover) rewindEmptiesRefilledReplica() bool {
	source, copied := w.source.image.TopicByID(w.topic), w.c.mirroredPartition()
	for n, p := range source.States {
		copied.Partition = int32(n)
		for _, node := range w.c.nodes {
			if v := node.view(copied); v != nil && p.LossEpoch > 0 && p.LossOffset < v.End &&
				v.Log.CompactedPast(p.LossOffset) && v.Log.Cleaned() <= p.LossOffset {
				w.c.Count("operator rewound a refilled standby")
				return true
			}
		}
	}
	return false
}
