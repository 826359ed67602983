package clustersim

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// records produces to and consumes from plain topics in all flush modes. It
// checks that nothing committed is lost, changed, duplicated or reordered.
type records struct {
	c          *cluster
	topics     [][]string // the settings of each
	partitions int32      // of each
	creating   int
	logs       []*history
	producers  []*producer
	consumers  []*consumer
}

// A history is what clients have learned about one partition.
type history struct {
	c          *cluster
	id         wire.PartitionID
	retains    bool // no record is ever due for deletion
	codec      wire.Codec
	disordered bool // event times do not follow the clock
	facts      []fact
	leaderAcks []fact           // of batches with acks=1
	refused    map[batchID]bool // every attempt failed for certain; nil if the workload does not check that
	// record, if set, gives the contents of a batch's records.
	record func(id batchID, i int32) (key, value []byte)
}

// A batchID names a batch by its producer and its place in that one's order.
type batchID struct{ producer, number uint32 }

// A fact says that a batch was acknowledged with acks=all, or consumed.
type fact struct {
	batch batchID
	base  wire.Offset // -1 if the broker did not say
	epoch wire.Epoch
}

// commit returns the point at which the batch ends.
func (f fact) commit() commit {
	if f.base < 0 {
		return commit{unknownEnd, f.epoch}
	}
	return commit{f.base + wire.Offset(f.batch.records()), f.epoch}
}

func newRecords(c *cluster) workload {
	r := c.Rand("records")
	w := &records{c: c, partitions: 1 + r.Int32N(2)}
	for range 3 - w.partitions {
		settings := []string{
			"flush=" + []string{"async", "async", "interval", "sync"}[r.IntN(4)],
			"replica.lag.time=" + []string{"1s", "1s", "5s"}[r.IntN(3)],
			fmt.Sprint("index.interval=", 128<<r.IntN(6)),
		}
		if c.standalone() {
			settings = append(settings, fmt.Sprint("segment.bytes=", 4096<<r.IntN(3)))
			if settings[0] = "flush=" + []string{"async", "interval", "sync"}[r.IntN(3)]; settings[0] != "flush=sync" {
				settings = append(settings, fmt.Sprint("flush.bytes=", 4096<<r.IntN(4)), fmt.Sprintf("flush.interval=%dms", 20<<r.IntN(5)))
			}
		}
		if r.IntN(5) == 0 {
			settings = append(settings, "retention.bytes=4096")
		}
		w.topics = append(w.topics, settings)
	}
	return w
}

func (w *records) start() {
	for i, settings := range w.topics {
		w.creating++
		settings = append(slices.Clip(settings), "time.max.ahead=none") // see eventTime
		w.c.faults.expendable = append(w.c.faults.expendable, fmt.Sprint("records", i))
		w.c.Note(fmt.Sprint("records", i, settings))
		w.c.createTopic(fmt.Sprint("records", i), w.partitions, settings, func(topic wire.TopicID) {
			w.creating--
			for n := range w.partitions {
				w.use(wire.PartitionID{Topic: topic, Partition: n}, !slices.Contains(settings, "retention.bytes=4096"))
			}
		})
	}
}

// use starts the clients of one partition.
func (w *records) use(id wire.PartitionID, retains bool) {
	c := w.c
	h := &history{c: c, id: id, retains: retains, disordered: true, refused: map[batchID]bool{}}
	if c.OneIn("codec", 4) {
		h.codec = []wire.Codec{wire.Gzip, wire.Snappy, wire.Zstd}[c.Rand("codec").IntN(3)]
	}
	w.logs = append(w.logs, h)
	producers, interval := 1, 100*time.Millisecond
	if c.standalone() {
		producers, interval = 3, 25*time.Millisecond
	}
	for i := range producers {
		p := &producer{history: h, client: c.newClient().maybeKafka(), number: uint32(len(w.producers) + 1), leaderAck: i == 1}
		w.producers = append(w.producers, p)
		c.every("produce", interval, p.burst)
	}
	plain := &plainProducer{history: h, client: c.newClient().maybeKafka()}
	c.every("produce", 300*time.Millisecond, plain.send)
	reader := &consumer{history: h, client: c.newClient().maybeInRack(), epoch: wire.NoEpoch}
	w.consumers = append(w.consumers, reader)
	reader.fetch()
	c.every("latest", 300*time.Millisecond, reader.askLatest)
}

func (w *records) unsettled() string {
	if w.creating > 0 {
		return "a topic is not created"
	}
	for _, p := range w.producers {
		if len(p.batches) > 0 {
			return fmt.Sprintf("%s: %d batches have no outcome", w.c.name(p.id), len(p.batches))
		}
	}
	for _, r := range w.consumers {
		if want := w.c.invariants.committed[r.id]; r.position < want.end && !w.c.losses.mayHaveLost(r.id, want) {
			return fmt.Sprintf("%s: the consumer is at %d of %d", w.c.name(r.id), r.position, want.end)
		}
	}
	return ""
}

func (w *records) check() {
	for _, h := range w.logs {
		h.check()
	}
}

func (h *history) learn(f fact) {
	if h.facts = append(h.facts, f); f.base >= 0 {
		h.c.invariants.noteCommitted(h.id, f.base+wire.Offset(f.batch.records()), f.epoch)
	}
}

// check holds the final log against the facts.
func (h *history) check() {
	c, name := h.c, h.c.name(h.id)
	start := c.node(c.image.Partition(h.id).Leader).view(h.id).Log.Start()
	if h.retains && start > 0 {
		c.Violate("%s starts at %d without retention", name, start)
	}
	log := c.logs.readLog(h.id)
	h.checkLog(start, log)
	h.checkTimes(log)
}

func (h *history) checkLog(start wire.Offset, log []wire.Batch) {
	c, name := h.c, h.c.name(h.id)
	offsets, last := map[batchID]wire.Offset{}, map[uint32]uint32{}
	for _, b := range log {
		id := h.identify(b)
		if at, twice := offsets[id]; twice {
			c.Violate("%s: batch %v is at offsets %d and %d", name, id, at, b.BaseOffset())
		} else if id.producer != 0 && id.number < last[id.producer] {
			c.Violate("%s: batch %v follows batch %d", name, id, last[id.producer])
		} else if h.refused[id] {
			c.Violate("%s: batch %v was refused, yet is at offset %d", name, id, b.BaseOffset())
		}
		offsets[id], last[id.producer] = b.BaseOffset(), id.number
	}
	kept := func(f fact) bool {
		at, found := offsets[f.batch]
		return found && (at == f.base || f.base < 0) || !found && start > 0 && f.base < start
	}
	for _, f := range h.leaderAcks {
		if !kept(f) && !c.losses.mayHaveDropped(h.id, f.epoch) && !c.losses.mayHaveLost(h.id, f.commit()) {
			c.Violate("%s: batch %v got acks=1 at offset %d in epoch %d, and no fault explains its loss", name, f.batch, f.base, f.epoch)
		}
	}
	for _, f := range h.facts {
		switch {
		case kept(f):
		case c.losses.mayHaveLost(h.id, f.commit()):
			c.Count("reported loss")
		default:
			c.Violate("%s: batch %v was committed at offset %d in epoch %d, but is not there", name, f.batch, f.base, f.epoch)
		}
	}
}

func (id batchID) records() int32 { return 1 + int32(id.number%3) }

// value returns the contents of record i, which start with id.
func (id batchID) value(i int32) []byte {
	return append(wire.Append32(wire.Append32(nil, id.producer), id.number), bytes.Repeat([]byte{byte(i)}, 16+int(id.number*7%32))...)
}

// encode builds a batch whose records all carry id.
func (h *history) encode(id batchID, producer wire.ProducerID, sequence int32) wire.Batch {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: h.id.Topic, Partition: h.id.Partition, Codec: h.codec, Producer: producer, BaseSequence: sequence, MaxBytes: 4096})
	for i := range id.records() {
		key, value := []byte(nil), id.value(i)
		if h.record != nil {
			key, value = h.record(id, i)
		}
		at := h.c.Now.Wall
		if h.disordered {
			at = h.c.eventTime()
		}
		if ok, err := builder.Add(at, key, value, nil); !ok {
			panic(fmt.Sprintf("BUG: a record does not fit: %v", err))
		}
	}
	buf, err := builder.Build()
	if err != nil {
		panic(fmt.Sprintf("BUG: %v", err))
	}
	defer buf.Release()
	return bytes.Clone(buf.B)
}

func (h *history) identify(b wire.Batch) (id batchID) {
	var d wire.Decoder
	defer d.Release()
	err := b.Records(&d, func(r *wire.Record) error {
		in := wire.NewReader(r.Value)
		id = batchID{in.U32(), in.U32()}
		if h.record == nil && !bytes.Equal(r.Value, id.value(int32(r.Offset-b.BaseOffset()))) {
			return wire.ErrCorrupt
		}
		return in.Err()
	})
	if err != nil || int32(b.Count()) != id.records() {
		h.c.Violate("%s: no producer wrote the batch at offset %d: %v", h.c.name(h.id), b.BaseOffset(), err)
	}
	return id
}
