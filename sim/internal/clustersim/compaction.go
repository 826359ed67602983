package clustersim

import (
	"fmt"
	"maps"
	"time"

	"github.com/teralog/teralog/wire"
)

// compaction updates and deletes keys of a topic that is compacted all the time and
// keeps tombstones no longer than it must. Every replica has to end with exactly
// the latest value of each key that was not deleted.
type compaction struct {
	c        *cluster
	producer *producer // nil until the topic exists
}

func newCompaction(c *cluster) workload {
	return &compaction{c: c}
}

// keyedRecord returns record i of a batch. The first records of four batches in a
// row share a key, which every other time the fourth deletes for good.
func keyedRecord(id batchID, i int32) (key, value []byte) {
	value = fmt.Append(nil, id.number)
	switch {
	case i > 0:
		return fmt.Append(nil, "hot", i), value
	case id.number%8 == 3:
		value = nil
	}
	return fmt.Append(nil, id.number/4), value
}

func (w *compaction) start() {
	c := w.c
	settings := []string{"cleanup.policy=compact", "flush=sync", "compaction.max.lag=200ms", "tombstone.retention=0s", "replica.lag.time=1s"}
	c.createTopic("compacted", 1, settings, func(topic wire.TopicID) {
		h := &history{c: c, id: wire.PartitionID{Topic: topic}, record: keyedRecord}
		w.producer = &producer{history: h, client: c.newClient(), number: 1}
		c.every("compaction", 100*time.Millisecond, w.producer.burst)
		c.every("compaction", 200*time.Millisecond, w.checkTombstones)
	})
}

// contents returns the latest value of each key on a replica, "" for a tombstone,
// and the number of records.
func (w *compaction) contents(n wire.NodeID) (latest map[string]string, records int) {
	var d wire.Decoder
	defer d.Release()
	latest = map[string]string{}
	for _, b := range w.c.logs.readReplica(n, w.producer.id) {
		err := b.Records(&d, func(r *wire.Record) error {
			latest[string(r.Key)], records = string(r.Value), records+1
			return nil
		})
		if err != nil {
			w.c.Violate("compacted batch at offset %d on node %d: %v", b.BaseOffset(), n, err)
		}
	}
	return latest, records
}

// checkTombstones verifies that no replica drops a tombstone before all others
// have compacted it. This finds the bug without the outage that would revive the key.
func (w *compaction) checkTombstones() {
	c, id := w.c, w.producer.id
	latest, cleaned := map[wire.NodeID]map[string]string{}, map[wire.NodeID]wire.Offset{}
	var up []wire.NodeID
	for _, n := range c.image.Partition(id).Replicas {
		if v := c.node(n).view(id); v != nil && !c.node(n).diskFaulty && c.logs.intact(n, v) && v.Committed >= v.Log.Cleaned() && !c.logs.truncating(v) {
			up, cleaned[n] = append(up, n), v.Log.Cleaned()
			latest[n], _ = w.contents(n)
		}
	}
	for _, f := range w.producer.facts {
		key, value := keyedRecord(f.batch, 0)
		for _, a := range up {
			if _, kept := latest[a][string(key)]; kept || value != nil || f.base < 0 || f.base >= cleaned[a] {
				continue
			}
			for _, b := range up {
				if latest[b][string(key)] != "" {
					c.Violate("node %d has dropped the tombstone at offset %d, but node %d still has key %s", a, f.base, b, key)
				}
			}
		}
	}
}

func (w *compaction) unsettled() string {
	if w.producer == nil || len(w.producer.batches) > 0 {
		return "writes to the compacted topic have no outcome"
	}
	return ""
}

func (w *compaction) check() {
	want := map[string]string{}
	for n := range w.producer.made {
		id := batchID{1, n + 1}
		for i := range id.records() {
			key, value := keyedRecord(id, i)
			if want[string(key)] = string(value); value == nil {
				delete(want, string(key))
			}
		}
	}
	w.c.settle(healTime, func() string {
		if what := w.c.unsettled(); what != "" {
			return what
		}
		for _, n := range w.c.image.Partition(w.producer.id).Replicas {
			if got, records := w.contents(n); records != len(want) || !maps.Equal(got, want) {
				return fmt.Sprintf("node %d has %d compacted records, %v; want %v", n, records, got, want)
			}
		}
		return ""
	})
}
