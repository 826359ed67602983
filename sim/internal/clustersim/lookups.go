package clustersim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// lookups searches an indexed topic while it is written. A search must find each batch with its
// key that was acknowledged before it began, and no other key.
type lookups struct {
	c        *cluster
	client   *client
	producer *producer // nil until the topic exists
	finished []*lookup
	running  int
}

type lookup struct {
	key   []byte
	due   []fact
	at    wire.FetchPartition
	found []batchID
}

const lookupKeys = 5

func lookupKey(batch uint32) []byte { return fmt.Append(nil, batch/3%lookupKeys) }

func newLookups(c *cluster) workload { return &lookups{c: c, client: c.newClient()} }

func (w *lookups) start() {
	c := w.c
	c.createTopic("indexed", 1, []string{"flush=sync", "replica.lag.time=1s", "index.keys=on"}, func(topic wire.TopicID) {
		record := func(id batchID, i int32) (key, value []byte) { return lookupKey(id.number), id.value(i) }
		w.producer = &producer{history: &history{c: c, id: wire.PartitionID{Topic: topic}, record: record}, client: c.newClient(), number: 1}
		c.every("lookups", 100*time.Millisecond, w.producer.burst)
		c.every("lookups", 500*time.Millisecond, func() { w.begin(lookupKey(c.Rand("lookups").Uint32())) })
	})
}

func (w *lookups) begin(key []byte) {
	w.running++
	w.fetch(&lookup{key: key, due: w.producer.facts,
		at: wire.FetchPartition{Topic: w.producer.id.Topic, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1000}})
}

func (w *lookups) fetch(l *lookup) {
	c, id, resp := w.c, w.producer.id, new(wire.FetchResponse)
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 20, Filter: wire.Filter{Key: l.key}, Partitions: []wire.FetchPartition{l.at}}
	w.client.callLeader(id, req, resp, func(err error) {
		if err != nil || resp.Partitions[0].Code.Retriable() {
			c.backOff(func() { w.fetch(l) })
			return
		}
		r := resp.Partitions[0]
		if r.Code != wire.CodeOK {
			w.failed(l, r.Code)
			return
		}
		for _, b := range c.logs.splitBatches(r.Data) {
			l.at.Offset, l.at.LastEpoch = b.NextOffset(), b.LeaderEpoch()
			if b.Count() > 0 {
				l.found = append(l.found, w.producer.identify(b))
			}
		}
		if l.at.Offset < r.Committed {
			w.fetch(l)
			return
		}
		w.running--
		w.finished = append(w.finished, l)
	})
}

// failed ends a search. Damage may last until a repair; anything else needs a reported loss.
func (w *lookups) failed(l *lookup, code wire.Code) {
	c, id := w.c, w.producer.id
	w.running--
	if (code != wire.CodeCorrupt || c.healed && c.unhealthy() == "") && c.image.Partition(id).LossEpoch <= 0 {
		c.Violate("%s: look-up at offset %d: %v", c.name(id), l.at.Offset, code)
	}
}

func (w *lookups) unsettled() string {
	if w.producer == nil || len(w.producer.batches) > 0 || w.running > 0 {
		return "writes or look-ups in the indexed topic have no outcome"
	}
	return ""
}

func (w *lookups) check() {
	c, id := w.c, w.producer.id
	w.producer.check()
	for key := range lookupKeys {
		w.begin(fmt.Append(nil, key))
	}
	c.settle(healTime, c.unsettled)
	for _, l := range w.finished {
		c.Count("look-up by key checked")
		for i, batch := range l.found {
			if !bytes.Equal(lookupKey(batch.number), l.key) || slices.Contains(l.found[:i], batch) {
				c.Violate("%s: a look-up of key %s returned the batches %v", c.name(id), l.key, l.found)
			}
		}
		for _, f := range l.due {
			searched := 0 <= f.base && f.base < l.at.Offset && f.epoch <= l.at.LastEpoch // a deposed leader has less
			missed := bytes.Equal(lookupKey(f.batch.number), l.key) && !slices.Contains(l.found, f.batch)
			if searched && missed && !c.losses.mayHaveLost(id, f.commit()) {
				c.Violate("%s: a look-up of key %s missed offset %d", c.name(id), l.key, f.base)
			}
		}
	}
}
