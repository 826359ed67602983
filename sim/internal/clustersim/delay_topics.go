package clustersim

import (
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// delayTopics writes to a delay topic. Each acknowledged record must reach the target
// once and not early or, with a bad header, the topic for undeliverable records.
type delayTopics struct {
	c              *cluster
	client         *client
	valid, invalid ledger.Timetable
	source, target wire.TopicID
	calls          int          // in flight
	other          wire.TopicID // a second target, or 0
	inDoubt        []func()     // each sends a tombstone again
	distant        []int        // the valid records that tombstones cancel
}

func newDelayTopics(c *cluster) workload { return &delayTopics{c: c, client: c.newClient()} }

func (w *delayTopics) start() {
	c := w.c
	c.createTopic("alarms", delayPartitions, anyFlushSettings(c), func(target wire.TopicID) {
		c.createTopic("later", delayPartitions, append(anyFlushSettings(c), "delay.target=alarms", "retention.bytes=1024"), func(source wire.TopicID) {
			w.source, w.target = source, target
			c.every("delay topics", 150*time.Millisecond, w.write)
			if !runs[*backups](c) && c.OneIn("plan delay targets", 2) {
				w.alternateTargets()
			} else if !runs[*backups](c) {
				w.startTombstones()
			}
		})
	})
}

// alternateTargets keeps changing delay.target. A record may reach either, but only one.
func (w *delayTopics) alternateTargets() {
	c := w.c
	w.calls++
	c.createTopic("bells", delayPartitions, nil, func(other wire.TopicID) {
		w.calls--
		w.other = other
		c.every("delay targets", 1500*time.Millisecond, func() {
			name := []string{"alarms", "bells"}[c.Rand("delay targets").IntN(2)]
			req := &wire.AlterTopicRequest{Request: c.newID(), Name: "later"}
			req.Set = []wire.Setting{{Key: "delay.target", Value: name}}
			w.calls++
			w.client.insist(req, new(wire.AlterTopicResponse), func(err error) {
				w.calls--
				c.expect(err)
			})
		})
	})
}

func (w *delayTopics) write() {
	c, table := w.c, &w.valid
	id := wire.PartitionID{Topic: w.source, Partition: c.Rand("delay topics").Int32N(delayPartitions)}
	due := c.Now.Wall + c.Between("delay topics", -100*time.Millisecond, 2500*time.Millisecond).Milliseconds()
	header := time.UnixMilli(due).UTC().Format(time.RFC3339Nano)
	if c.OneIn("delay topics", 10) {
		table, due, header = &w.invalid, 0, "soon"
	}
	w.send(id, table, due, header)
}

func (w *delayTopics) send(id wire.PartitionID, table *ledger.Timetable, due int64, header string) {
	n, value := table.Add(due)
	w.produce(id, wire.Record{Value: value, Headers: []wire.Header{{Key: []byte("deliver-at"), Value: []byte(header)}}}, func(acknowledged bool) {
		if acknowledged {
			table.Set(n, ledger.Scheduled)
		}
	})
}

// startTombstones sometimes grows both topics, so that each tombstone goes to all shards and waits for the fences.
func (w *delayTopics) startTombstones() {
	c := w.c
	c.repeatPeerCalls(peer.APICancelInShard)
	c.every("tombstones", 400*time.Millisecond, w.cancelDistant)
	if c.OneIn("tombstones", 2) {
		w.grow("alarms", func() { w.grow("later", func() {}) })
	}
}

func (w *delayTopics) grow(name string, then func()) {
	w.calls++
	req := &wire.AlterTopicRequest{Request: w.c.newID(), Action: wire.TopicAddPartitions, Name: name, Partitions: delayPartitions + 1}
	w.client.insist(req, new(wire.AlterTopicResponse), func(err error) {
		w.calls--
		w.c.expect(err)
		then()
	})
}

const distantDelay = 200 * 24 * time.Hour

// cancelDistant writes a record that stays pending unless its tombstone works, and then one of the same key that must arrive.
func (w *delayTopics) cancelDistant() {
	c := w.c
	id := wire.PartitionID{Topic: w.source, Partition: c.Rand("tombstones").Int32N(delayPartitions)}
	distant, key := w.valid.Add(0)
	w.distant = append(w.distant, distant)
	delayed := func(value []byte, header, when string) wire.Record {
		return wire.Record{Key: key, Value: value, Headers: []wire.Header{{Key: []byte(header), Value: []byte(when)}}}
	}
	var write func(rec wire.Record, then func())
	write = func(rec wire.Record, then func()) {
		w.produce(id, rec, func(acknowledged bool) {
			if acknowledged {
				then()
			} else {
				w.inDoubt = append(w.inDoubt, func() { write(wire.Record{Key: key}, func() {}) })
			}
		})
	}
	write(delayed(key, "delay", distantDelay.String()), func() {
		write(wire.Record{Key: key}, func() {
			c.Count("tombstone of a delayed record")
			n, value := w.valid.Add(0)
			write(delayed(value, "deliver-at", time.UnixMilli(c.Now.Wall+1000).UTC().Format(time.RFC3339Nano)), func() { w.valid.Set(n, ledger.Scheduled) })
		})
	})
}

func (w *delayTopics) produce(id wire.PartitionID, rec wire.Record, done func(acknowledged bool)) {
	w.calls++
	w.client.produceOnce(id, []wire.Record{rec}, func(r wire.ProduceResult) {
		w.calls--
		done(r.Code == wire.CodeOK)
	})
}

func (w *delayTopics) unsettled() string {
	if w.source == 0 || w.calls > 0 || w.c.image.TopicByID(coord.DelaysTopic) == nil {
		return "the delay topic is being written"
	}
	for n := range int32(delayPartitions) {
		id := wire.PartitionID{Topic: w.source, Partition: n}
		if v := w.c.losses.leaderOf(w.c.image.Partition(id)).view(id); v == nil || v.Start < v.End {
			return w.c.name(id) + " still holds records"
		}
	}
	return ""
}

func (w *delayTopics) check() {
	for len(w.inDoubt) > 0 && w.c.Violation == "" {
		repeats := w.inDoubt
		w.inDoubt = nil
		for _, repeat := range repeats {
			repeat()
		}
		w.c.settle(healTime, w.unsettled)
	}
	if !w.c.standalone() || w.c.faults.greatestSkew < (distantDelay/2).Milliseconds() { // else it may have fallen due before its tombstone
		for _, n := range w.distant {
			w.valid.Set(n, ledger.Cancelled)
		}
	}
	if w.other != 0 {
		w.client.awaitReleases(w.other, delayPartitions)
		w.client.readDelivered(w.other, &w.valid)
	}
	w.checkTopic(w.c.image.Topic("alarms"), &w.valid)
	w.checkTopic(w.c.image.Topic("later"+coord.InvalidDelaysSuffix), &w.invalid)
}

func (w *delayTopics) checkTopic(t *coord.Topic, table *ledger.Timetable) {
	if t != nil {
		if w.other != 0 {
			w.client.awaitReleasesVia(w.other, t.ID, delayPartitions)
		}
		w.client.awaitReleasesVia(w.target, t.ID, delayPartitions)
		w.client.readDelivered(t.ID, table)
	}
	w.c.expect(table.Check())
}
