package clustersim

import (
	"io"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

// holds puts a topic with a short retention and a compacted one on hold while they are written,
// and then tries every way to remove their records. Once a hold is confirmed no replica may drop
// any, also not one that is cut off. After the holds have ended, both topics must shrink again.
type holds struct {
	c      *cluster
	admin  *client
	topics []*heldTopic
}

type heldTopic struct {
	name     string
	settings []string
	producer *producer
	hold     wire.Setting

	confirmed, released bool
	deletions           int         // whose outcome is unknown
	until               int64       // of a dated hold, in Unix milliseconds
	start, cleaned      wire.Offset // the most that a replica may have, once the hold is confirmed
}

func runHolds(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	w := &holds{c: c, admin: c.newClient(), topics: []*heldTopic{
		{name: "expiring", settings: []string{"retention.age=9s", "segment.age=1s"}},
		{name: "compacted", settings: []string{"cleanup.policy=compact", "compaction.lag=9s", "compaction.dirty.ratio=0"}},
	}}
	w.admin.timeout = 6 * time.Second // a hold waits for silent brokers
	return c.play(func() {
		c.workloads = []workload{w}
		c.found(3+2*c.Rand("holds").IntN(2), 3)
		c.settle(healTime, w.unsettled)
		if c.Violation != "" {
			return
		}
		for _, t := range w.topics {
			c.every("produce", 200*time.Millisecond, t.producer.burst)
		}
		c.Run(c.Now.Mono + 3*time.Second)
		if c.OneIn("holds", 2) { // its records expire while it knows of no hold
			c.faults.isolateFor(c.node(c.image.Partition(w.topics[0].producer.id).Leader), 2*faultTime)
		} else {
			c.faults.scheduleFaults()
		}
		for _, t := range w.topics {
			c.After(c.Between("holds", 0, 2*time.Second), func() { w.place(t) })
			c.every("holds", 300*time.Millisecond, func() { w.attack(t) })
		}
		c.Run(c.Now.Mono + 2*faultTime)
	})
}

func (w *holds) start() {
	c := w.c
	for _, t := range w.topics {
		c.createTopic(t.name, 1, append(t.settings, "flush=sync", "replica.lag.time=1s"), func(topic wire.TopicID) {
			h := &history{c: c, id: wire.PartitionID{Topic: topic}, refused: map[batchID]bool{}}
			t.producer = &producer{history: h, client: c.newClient(), number: 1}
		})
	}
	w.watch()
}

func holdUntil(ms int64) wire.Setting {
	return wire.Setting{Key: coord.KeyHoldUntil, Value: time.UnixMilli(ms).UTC().Format(time.RFC3339)}
}

func (w *holds) alter(t *heldTopic, s wire.Setting, done func(error)) {
	req := &wire.AlterTopicRequest{Request: w.c.newID(), Name: t.name, Set: []wire.Setting{s}}
	w.admin.insist(req, new(wire.AlterTopicResponse), done)
}

// place puts t on hold, and notes how far its replicas have got by then.
func (w *holds) place(t *heldTopic) {
	c := w.c
	t.hold = wire.Setting{Key: coord.KeyHold, Value: "on"}
	if c.OneIn("holds", 2) {
		t.until = (c.Now.Wall/1000 + 25) * 1000
		t.hold = holdUntil(t.until)
	}
	w.alter(t, t.hold, func(err error) {
		if err != nil && t.until == 0 {
			c.Violate("hold of %s: %v", t.name, err)
		}
		t.confirmed = err == nil // an outage can outlast the date
		for _, n := range c.image.Partition(t.producer.id).Replicas {
			if v := c.node(n).view(t.producer.id); v != nil && v.Err == nil {
				t.start, t.cleaned = max(t.start, v.Start), max(t.cleaned, v.Log.Cleaned())
			} else { // its disk may have anything
				end := c.invariants.committed[t.producer.id].end
				t.start, t.cleaned = max(t.start, end), max(t.cleaned, end)
			}
		}
	})
}

// inForce leaves a margin for the brokers' clocks.
func (w *holds) inForce(t *heldTopic) bool {
	return t.confirmed && !t.released && (t.until == 0 || w.c.Now.Wall < t.until-2000)
}

// attack makes one attempt to remove records of t, at any broker.
func (w *holds) attack(t *heldTopic) {
	c, id := w.c, t.producer.id
	n := c.anyNode("holds")
	if !w.inForce(t) {
		return
	}
	ignore := func(error) {} // watch sees the effects
	switch v := n.view(id); c.Rand("holds").IntN(4) {
	case 0:
		t.deletions++
		w.admin.call(n.id, &wire.DeleteTopicRequest{Request: c.newID(), ID: id.Topic}, new(wire.DeleteTopicResponse), func(err error) {
			if err != nil && wire.CodeOf(err).Definite() {
				t.deletions--
			}
		})
	case 1:
		if t.until != 0 {
			w.alter(t, holdUntil(min(c.Now.Wall+2000, t.until-1000)), ignore)
		}
	case 2:
		if v != nil {
			n.compact(id)
		}
	default:
		if v != nil {
			w.admin.call(n.id, &wire.TrimRequest{Topic: id.Topic, Before: v.Stable}, new(wire.TrimResponse), ignore)
		}
	}
}

// watch checks the invariants, now and for ever.
func (w *holds) watch() {
	c := w.c
	c.After(50*time.Millisecond, w.watch)
	for _, t := range w.topics {
		if !w.inForce(t) {
			continue
		}
		if topic := c.image.TopicByID(t.producer.id.Topic); topic == nil || !topic.Config.Held() {
			c.Violate("%s has lost its hold", t.name)
		}
		for _, n := range c.nodes {
			if v := n.view(t.producer.id); v != nil && (v.Start > t.start || v.Log.Cleaned() > max(t.cleaned, t.start)) {
				c.Violate("%s was put on hold with a start of %d, compacted up to %d; node %d has %d and %d",
					t.name, t.start, t.cleaned, n.id, v.Start, v.Log.Cleaned())
			}
		}
	}
}

func (w *holds) unsettled() string {
	for _, t := range w.topics {
		if t.producer == nil || len(t.producer.batches) > 0 {
			return "writes to " + t.name + " have no outcome"
		}
		if t.hold.Key != "" && t.until == 0 && !t.confirmed {
			return "the hold of " + t.name + " is not confirmed"
		}
	}
	return ""
}

// deleted reports whether t is gone. A request that the network has delayed may rightly delete it after its hold.
func (w *holds) deleted(t *heldTopic) bool {
	gone := w.c.image.TopicByID(t.producer.id.Topic) == nil
	if gone && (t.deletions == 0 || w.inForce(t)) {
		w.c.Violate("%s was deleted during its hold, or by a request that was refused", t.name)
	}
	return gone
}

// check ends the open holds, and waits for the dated ones to end by themselves.
func (w *holds) check() {
	c := w.c
	for _, t := range w.topics {
		if t.until == 0 {
			w.deleted(t) // since the last watch
			t.released = true
			c.await("the release of "+t.name, func(done func()) {
				w.alter(t, wire.Setting{Key: coord.KeyHold, Value: "off"}, func(error) { done() })
			})
		}
	}
	c.settle(healTime, func() string {
		for _, t := range w.topics {
			if w.deleted(t) {
				continue
			}
			id := t.producer.id
			leader := c.image.Partition(id).Leader
			if leader == wire.NoNode || c.node(leader).view(id) == nil {
				return t.name + " has no leader"
			}
			if v := c.node(leader).view(id); max(v.Start, v.Log.Cleaned()) < v.Log.ActiveBase() {
				return t.name + " does not shrink after its hold"
			}
		}
		return c.unsettled()
	})
	if p := w.topics[0].producer; c.Violation == "" && !w.deleted(w.topics[0]) {
		p.checkLog(c.node(c.image.Partition(p.id).Leader).view(p.id).Log.Start(), c.logs.readLog(p.id))
	}
}
