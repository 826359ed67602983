package clustersim

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/wire"
)

const (
	outboxPartitions = 2
	outboxRelays     = 3
)

// outbox has relays send the same events to a topic with dedup.header, again and again. They write plainly,
// idempotently and in transactions, and restart at any point. A reader must get each acknowledged event once.
type outbox struct {
	c       *cluster
	client  *client
	topic   wire.TopicID
	tiered  bool
	working int // relays, and the start

	events [outboxPartitions][]outboxEvent // that may be sent again
	acked  map[outboxEvent]bool
	stored map[outboxEvent]wire.Offset // where a result has placed an event outside a transaction
}

// An outboxEvent is a record. Several may have one id.
type outboxEvent struct{ id, key, value string }

// An outboxRelay is one run of a sending process.
type outboxRelay struct {
	*outbox
	client    *client
	producer  wire.TxnProducer // without TxnID outside transactions; ID is NoProducer without idempotence
	sequences [outboxPartitions]int32
}

func newOutbox(c *cluster) workload {
	w := &outbox{c: c, client: c.newClient(), acked: map[outboxEvent]bool{}, stored: map[outboxEvent]wire.Offset{}}
	if w.tiered = !runs[*tiering](c) && !runs[*bank](c) && c.OneIn("plan outbox tier", 3); w.tiered {
		c.addObjectStore()
	}
	return w
}

func (w *outbox) start() {
	c := w.c
	if c.healed {
		return
	}
	if c.image == nil || c.image.Level() < feature.Deduplication {
		c.After(200*time.Millisecond, w.start)
		return
	}
	settings := append(c.durableSettings(), "dedup.header=id")
	if w.tiered {
		settings = append(settings, tierSettings...)
	}
	w.working++
	c.createTopic("outbox", outboxPartitions, settings, func(id wire.TopicID) {
		w.client.createCoordinators([]wire.CoordinatorKind{wire.TxnCoordinator}, func() {
			w.topic, w.working = id, outboxRelays
			for range outboxRelays {
				w.restart()
			}
		})
	})
}

func (w *outbox) partition(n int32) wire.PartitionID {
	return wire.PartitionID{Topic: w.topic, Partition: n}
}

// restart begins a relay that knows nothing of what the last one has written.
func (w *outbox) restart() {
	c := w.c
	if c.healed {
		w.working--
		return
	}
	r := &outboxRelay{outbox: w, client: c.newClient(), producer: wire.TxnProducer{ID: wire.NoProducer}}
	switch c.Rand("outbox").IntN(3) {
	case 0:
		r.sendSome()
	case 1:
		resp := new(wire.InitProducerResponse)
		r.client.insist(&wire.InitProducerRequest{}, resp, func(err error) {
			c.expect(err)
			r.producer.ID = resp.Producer
			r.sendSome()
		})
	default:
		name, resp := c.newID().String(), new(wire.InitTxnResponse)
		req := &wire.InitTxnRequest{Instance: c.newID(), TimeoutMillis: 1500, Producer: wire.TxnProducer{TxnID: name, ID: wire.NoProducer}}
		r.client.askShard(coord.TransactionsTopic, name, req, resp, func(err error) {
			c.expect(err)
			r.producer = resp.Producer
			r.sendSome()
		})
	}
}

// draw returns events for one batch: new ones, recent and old ones again, and known ids with other content.
func (w *outbox) draw(n int32) (drawn []outboxEvent) {
	random := w.c.Rand("outbox events")
	for range 1 + random.IntN(5) {
		known := w.events[n]
		e := outboxEvent{fmt.Sprint(n, "-", len(known)), fmt.Sprint("key-", n), "created"}
		switch dice := random.IntN(8); {
		case len(known) == 0 || dice < 3:
			w.events[n] = append(known, e)
		case dice < 6:
			e = known[len(known)-1-random.IntN(min(len(known), 6))]
		case dice < 7:
			e = known[random.IntN(len(known))]
		default:
			e.id, e.value = known[random.IntN(len(known))].id, fmt.Sprint("changed-", len(known))
			w.events[n] = append(known, e)
		}
		drawn = append(drawn, e)
	}
	return drawn
}

// sendSome writes a few batches, as one transaction if the relay has that mode, and then restarts.
func (r *outboxRelay) sendSome() {
	c, left := r.c, 1+r.c.Rand("outbox").IntN(4)
	var written []outboxEvent
	var next func(ok bool)
	next = func(ok bool) {
		if left--; !ok || left < 0 {
			r.end(written, ok)
			return
		}
		n := c.Rand("outbox").Int32N(outboxPartitions)
		events := r.draw(n)
		written = append(written, events...)
		c.After(c.Between("outbox", 0, 60*time.Millisecond), func() { r.send(n, events, r.encode(n, events), 2, next) })
	}
	next(true)
}

func (r *outboxRelay) encode(n int32, events []outboxEvent) wire.Batch {
	o := wire.BuilderOptions{Topic: r.topic, Partition: n, Codec: []wire.Codec{wire.None, wire.Snappy}[r.c.Rand("outbox").IntN(2)]}
	if p := r.producer; p.ID != wire.NoProducer {
		o.Producer, o.ProducerEpoch, o.BaseSequence, o.Transactional = p.ID, p.Epoch, r.sequences[n], p.TxnID != ""
		r.sequences[n] += int32(len(events))
	}
	builder := wire.NewBuilder(o)
	for _, e := range events {
		_, err := builder.Add(r.c.Now.Wall, []byte(e.key), []byte(e.value), []wire.Header{{Key: []byte("id"), Value: []byte(e.id)}})
		r.c.expect(err)
	}
	buf, err := builder.Build()
	r.c.expect(err)
	defer buf.Release()
	return slices.Clone(buf.B)
}

// send retries a batch so many times. At times it retries one that was acknowledged, as if the response were lost.
func (r *outboxRelay) send(n int32, events []outboxEvent, b wire.Batch, retries int, done func(ok bool)) {
	c, resp := r.c, new(wire.ProduceResponse)
	req := &wire.ProduceRequest{Acks: wire.AcksAll, TimeoutMillis: 1000, TxnID: r.producer.TxnID, Batches: []wire.Batch{slices.Clone(b)}}
	r.client.callLeader(r.partition(n), req, resp, func(err error) {
		ok := err == nil && resp.Results[0].Code == wire.CodeOK
		if ok {
			r.noteResult(events, resp.Results[0])
		} else if err == nil && resp.Results[0].Code == wire.CodeBusy {
			c.Count("write refused with BUSY by a topic with dedup.header")
		}
		if retries > 0 && (!ok || c.OneIn("outbox", 6)) {
			c.backOff(func() { r.send(n, events, b, retries-1, done) })
		} else {
			done(ok)
		}
	})
}

func (r *outboxRelay) noteResult(events []outboxEvent, result wire.ProduceResult) {
	for i, e := range events {
		isRepeat := slices.Contains(result.Repeats, int32(i))
		if isRepeat {
			r.c.Count("repeat left out")
		}
		if r.producer.TxnID != "" {
			continue
		}
		if r.acked[e] = true; !isRepeat && result.Base >= 0 && result.AppendTime >= 0 {
			r.stored[e] = result.Base + wire.Offset(i)
		}
	}
}

// end commits or aborts a transaction, or leaves it to its time-out.
func (r *outboxRelay) end(written []outboxEvent, ok bool) {
	c, fate := r.c, r.c.Rand("outbox").IntN(8)
	if r.producer.TxnID == "" || fate == 0 {
		c.backOff(r.restart)
		return
	}
	req := &wire.EndTxnRequest{Producer: r.producer, Commit: ok && fate > 2}
	r.client.askShard(coord.TransactionsTopic, r.producer.TxnID, req, new(wire.EndTxnResponse), func(err error) {
		for _, e := range written {
			r.acked[e] = r.acked[e] || req.Commit && err == nil
		}
		r.restart()
	})
}

func (w *outbox) unsettled() string {
	if w.working > 0 {
		return "a relay of the outbox is at work"
	}
	for n := int32(0); n < outboxPartitions && w.topic != 0; n++ {
		id := w.partition(n)
		if v := w.c.losses.leaderOf(w.c.image.Partition(id)).view(id); v == nil || v.Stable < v.End {
			return w.c.name(id) + " has an open transaction"
		}
	}
	return ""
}

func (w *outbox) check() {
	c, read := w.c, map[outboxEvent]wire.Offset{}
	for n := int32(0); n < outboxPartitions && w.topic != 0; n++ {
		c.await("the outbox's topic cannot be read", func(done func()) { w.read(n, 0, read, done) })
	}
	byName := func(a, b outboxEvent) int { return slices.Compare([]string{a.id, a.value}, []string{b.id, b.value}) }
	for _, e := range slices.SortedFunc(maps.Keys(w.acked), byName) {
		offset, found := read[e]
		if want, placed := w.stored[e]; w.acked[e] && !found {
			c.Violate("the acknowledged event %v of the outbox is lost", e)
		} else if placed && offset != want {
			c.Violate("the event %v of the outbox is at offset %d, and its result said %d", e, offset, want)
		}
	}
}

// read notes the committed events of a partition from an offset on.
func (w *outbox) read(n int32, from wire.Offset, read map[outboxEvent]wire.Offset, done func()) {
	c, resp := w.c, new(wire.FetchResponse)
	at := wire.FetchPartition{Topic: w.topic, Partition: n, Offset: from, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1 << 16}
	req := &wire.FetchRequest{Replica: wire.NoNode, MaxBytes: 1 << 16, ReadCommitted: true, Partitions: []wire.FetchPartition{at}}
	w.client.callLeader(w.partition(n), req, resp, func(err error) {
		if err != nil || resp.Partitions[0].Code != wire.CodeOK {
			c.backOff(func() { w.read(n, from, read, done) })
			return
		}
		r := resp.Partitions[0]
		for _, b := range c.logs.splitBatches(r.Data) {
			if b.Control() || slices.ContainsFunc(r.Aborted, func(a wire.AbortedTxn) bool { return a.Covers(b) }) {
				continue
			}
			c.expect(b.Records(new(wire.Decoder), func(r *wire.Record) error {
				e := outboxEvent{string(r.Headers[0].Value), string(r.Key), string(r.Value)}
				if first, found := read[e]; found {
					c.Violate("the event %v of the outbox is stored twice, at offsets %d and %d", e, first, r.Offset)
				}
				read[e] = r.Offset
				return nil
			}))
		}
		if r.Next >= r.End {
			done()
		} else {
			c.backOff(func() { w.read(n, r.Next, read, done) })
		}
	})
}
