package clustersim

import (
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/wire"
)

// purges trims a topic while it is written. The later records must stay, and after a
// final purge no replica may hold an earlier one.
type purges struct {
	c        *cluster
	client   *client
	producer *producer   // nil until the topic exists
	asked    wire.Offset // the highest trim
}

func newPurges(c *cluster) workload {
	c.configure = append(c.configure, func(config *broker.Config, _ *broker.Env) { config.PurgeWithin = 2 * time.Second })
	return &purges{c: c, client: c.newClient()}
}

func (w *purges) start() {
	c := w.c
	c.createTopic("trimmed", 1, []string{"flush=sync", "replica.lag.time=1s"}, func(topic wire.TopicID) {
		w.producer = &producer{history: &history{c: c, id: wire.PartitionID{Topic: topic}}, client: c.newClient(), number: 1}
		c.every("purges", 100*time.Millisecond, w.producer.burst)
		c.every("purges", time.Second, w.trim)
	})
}

func (w *purges) trim() {
	if facts, id := w.producer.facts, w.producer.id; len(facts) > 0 {
		before := max(facts[w.c.Rand("purges").IntN(len(facts))].base, 0)
		w.asked = max(w.asked, before)
		w.client.callLeader(id, &wire.TrimRequest{Topic: id.Topic, Before: before}, new(wire.TrimResponse), func(error) {})
	}
}

func (w *purges) unsettled() string {
	if w.producer == nil || len(w.producer.batches) > 0 {
		return "writes to the trimmed topic have no outcome"
	}
	return ""
}

func (w *purges) check() {
	c, id, resp := w.c, w.producer.id, new(wire.PurgeResponse)
	w.producer.check()
	var poll func(done func())
	poll = func(done func()) {
		w.client.callLeader(id, &wire.PurgeRequest{ID: id, Before: -1}, resp, func(err error) {
			if c.Note("purge: " + resp.Pending); err != nil || resp.Pending != "" {
				c.After(300*time.Millisecond, func() { poll(done) })
				return
			}
			done()
		})
	}
	if c.await("a purge is pending", poll); resp.Before > w.asked {
		c.Violate("%s starts at %d, but was trimmed only to %d", c.name(id), resp.Before, w.asked)
	}
	for _, n := range c.image.Partition(id).Replicas {
		if v := c.node(n).view(id); v != nil {
			scanner := v.Log.Scan(v.Log.FirstBase(), resp.Before)
			for b, err := scanner.Next(); err == nil; b, err = scanner.Next() {
				if c.Count("batch purged"); b.Count() > 0 {
					c.Violate("%s: node %d keeps the trimmed records at offset %d", c.name(id), n, b.BaseOffset())
				}
			}
		}
	}
	c.settle(healTime, c.unsettled)
}
