package clustersim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// mirroring copies a topic from a second cluster while both suffer faults, promotes
// the copy, and fails back. Up to the reported fork the logs must be equal, a
// planned promotion must leave nothing behind, and failback must reunite them.
type mirroring struct {
	c, source *cluster
	id        wire.PartitionID // in the source
	forced    bool
	fork      wire.Offset // -1 until the promotion has ended
	promoting bool
	produced  wire.Offset                   // the last acknowledged offset
	consumed  wire.Offset                   // the group's commit, if it was acknowledged before the promotion
	writes    map[string]wire.ProduceResult // by key; TIMEOUT while unknown
	delays    movedDelays                   // unused if forced
}

const mirroredTopic, mirroredGroup = "mirrored", "mirrored"

func newMirroring(c *cluster) workload {
	return &mirroring{c: c, source: c.newSite(), forced: c.OneIn("mirroring", 2), fork: -1, writes: map[string]wire.ProduceResult{}}
}

func (w *mirroring) start() {
	if w.source.settle(healTime, w.source.unhealthy); w.forced {
		w.startMirror()
		return
	}
	w.delays.source, w.delays.target = w.source, w.c
	w.delays.start(w.startMirror)
}

func (w *mirroring) startMirror() {
	c, source := w.c, w.source
	source.createTopic(mirroredTopic, 1, append(c.durableSettings(), "replica.lag.time=1s"), func(topic wire.TopicID) {
		w.id.Topic = topic
		w.startClients()
		c.createMirror(func() {
			source.faults.scheduleFaults()
			c.After(c.Between("mirroring", time.Second, 4*time.Second), func() { w.maybeGrow(w.promote) })
		})
	})
}

// promote often pauses the mirror first, so that it has a backlog.
func (w *mirroring) promote() {
	c, action := w.c, wire.MirrorResume
	if c.OneIn("mirroring", 2) {
		action = wire.MirrorPause
	}
	c.newClient().callAny(&wire.AlterMirrorRequest{Action: action, Spec: wire.MirrorSpec{Name: mirroredTopic}}, new(wire.AlterMirrorResponse), func(error) {
		c.After(c.Between("mirroring", 0, time.Second), func() {
			w.promoting = true
			c.promoteMirror(w.forced, func(fork wire.Offset) { w.fork = fork })
		})
	})
}

// steerMirror repeats a request until the mirror's status satisfies reached.
func (c *cluster) steerMirror(req *wire.AlterMirrorRequest, reached func(*wire.MirrorStatus) bool, done func(*wire.MirrorStatus)) {
	client := c.newClient()
	var try func()
	try = func() {
		client.callAny(req, new(wire.AlterMirrorResponse), func(refusal error) {
			c.Note(fmt.Sprintf("alter mirror: %v", refusal), int64(req.Action))
			resp := new(wire.DescribeMirrorsResponse)
			client.callAny(&wire.DescribeMirrorsRequest{Name: mirroredTopic}, resp, func(err error) {
				if err == nil {
					m := &resp.Mirrors[0]
					c.Note("mirror " + m.State.String() + ": " + m.Problem())
					if m.State == wire.MirrorFailed || slices.ContainsFunc(m.Partitions, func(p wire.MirrorPartition) bool { return p.Fatal }) {
						c.Violate("the mirror has failed: %s", m.Problem())
					}
					if reached(m) {
						done(m)
						return
					}
				}
				c.After(200*time.Millisecond, try)
			})
		})
	}
	try()
}

// createMirror calls done once the mirror of the other site has its topic.
func (c *cluster) createMirror(done func()) {
	spec := otherSite([]string{mirroredTopic, movedTopic}, []string{mirroredGroup})
	c.steerMirror(&wire.AlterMirrorRequest{Request: c.newID(), Action: wire.MirrorCreate, Spec: spec},
		func(m *wire.MirrorStatus) bool {
			return len(m.Partitions) > 0 && m.Partitions[0].Topic == mirroredTopic && !m.Partitions[0].Forked
		}, func(*wire.MirrorStatus) { done() })
}

func (c *cluster) promoteMirror(forced bool, done func(fork wire.Offset)) {
	req := &wire.AlterMirrorRequest{Action: wire.MirrorPromote, Spec: wire.MirrorSpec{Name: mirroredTopic}}
	if forced {
		req.Action = wire.MirrorForcePromote
	}
	c.steerMirror(req, func(m *wire.MirrorStatus) bool { return m.State == wire.MirrorPromoted }, func(m *wire.MirrorStatus) { done(m.Partitions[0].End) })
}

func (w *mirroring) unsettled() string {
	if !w.source.healed {
		w.source.faults.heal()
	}
	if w.fork < 0 {
		return "the mirror is not promoted"
	}
	return w.source.unsettled()
}

func (w *mirroring) check() {
	c, source := w.c, w.source
	if w.checkPromotion(source, c, w.fork, w.forced); !w.forced && w.consumed > 0 {
		w.c.checkMirroredGroup(w.c.mirroredPartition(), w.consumed, w.fork)
	}
	if w.delays.cancel(c, len(w.delays.distant)/2); c.Violation != "" {
		return
	}
	back := wire.Offset(-1)
	stranded := w.strandTxn()
	w.strandOffset()
	w.raceFailback(stranded)
	source.createMirror(func() {
		w.commitStranded(stranded)
		source.promoteMirror(false, func(fork wire.Offset) { back = fork })
	})
	source.healed = false
	source.faults.scheduleFaults()
	w.outdateCoordinator(stranded)
	c.Run(c.Now.Mono + 1500*time.Millisecond)
	source.faults.heal()
	c.settle(healTime, func() string {
		if back < 0 {
			return "failback has not ended"
		}
		if v := source.losses.leaderOf(source.image.Partition(w.id)).view(w.id); v == nil || v.Stable < v.End {
			return "a transaction is open after the failback"
		}
		return c.unsettled()
	})
	if c.Violation == "" {
		w.checkPromotion(c, source, back, false)
		source.invariants.compareReplicas()
		w.checkStrandedOffset()
	}
	if c.Violation == "" && !w.forced {
		w.delays.check()
	}
}

func (c *cluster) mirroredPartition() wire.PartitionID {
	return wire.PartitionID{Topic: c.image.Topic(mirroredTopic).ID}
}

// checkPromotion compares the logs of two sites, whose batches hold one record each.
func (w *mirroring) checkPromotion(source, target *cluster, fork wire.Offset, forced bool) {
	id := target.mirroredPartition()
	original, copied := source.logs.readLog(source.mirroredPartition()), target.logs.readLog(id)
	// After failback, delayed requests of the site's clients succeed in later epochs.
	for target == w.source && len(copied) > int(fork) && copied[len(copied)-1].LeaderEpoch() > copied[fork].LeaderEpoch() {
		w.checkLateWrite(copied[len(copied)-1])
		copied = copied[:len(copied)-1]
	}
	// A sealed log still takes the marker of a transaction that wrote nothing to it.
	hasRecords := func(b wire.Batch) bool { return !b.Control() }
	if len(original) < int(fork) || len(copied) <= int(fork) || !forced && slices.ContainsFunc(original[fork:], hasRecords) {
		target.Violate("a promotion (forced: %v) forked at offset %d; the source ends at %d, the copy at %d", forced, fork, len(original), len(copied))
		return
	}
	for i, b := range original[:fork] {
		if source.followsGrowth(b) != target.followsGrowth(copied[i]) {
			target.Violate("offset %d is on different sides of the topic's growth in the source and the copy", i)
		}
		b.SetTopic(id.Topic)
		if b.Stamp(b.BaseOffset(), copied[i].LeaderEpoch(), b.AppendTime(), b.AppendTimeType()); !bytes.Equal(b, copied[i]) {
			target.Violate("the copy differs from the source at offset %d, below the fork at %d", i, fork)
		}
	}
	for _, b := range copied[fork : len(copied)-1] {
		target.Count("promotion aborted a transaction")
		if m, ok := b.Marker(); !ok || m.Commit || !forced {
			target.Violate("the copy has an unexpected batch at offset %d, after the fork at %d", b.BaseOffset(), fork)
		}
	}
	v := target.node(target.image.Partition(id).Leader).view(id)
	if f, ok := copied[len(copied)-1].Fork(); !ok || f.Offset != fork || v.Stable != v.End {
		target.Violate("the copy was promoted at offset %d, but ends with %+v and is stable up to %d of %d", fork, f, v.Stable, v.End)
	}
}

// checkMirroredGroup checks that the group resumes between its commit in the source and the fork.
func (c *cluster) checkMirroredGroup(id wire.PartitionID, consumed, fork wire.Offset) {
	resp := new(wire.OffsetFetchResponse)
	req := &wire.OffsetFetchRequest{Group: mirroredGroup, Partitions: []wire.PartitionID{id}}
	c.await("the mirrored group's offset is being read", func(done func()) {
		c.newClient().askShard(coord.GroupsTopic, mirroredGroup, req, resp, func(err error) {
			if done(); err != nil || resp.Offsets[0].Offset < consumed || resp.Offsets[0].Offset > fork {
				c.Violate("the group committed offset %d in the source, but resumes at %+v, %v", consumed, resp.Offsets, err)
			}
		})
	})
}
