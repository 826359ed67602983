package sender

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// When a topic grows, its leaders refuse batches whose keys were hashed over the
// old number of partitions. The sender keeps hashing the old way until it knows
// which of those batches are in the log. It then moves the records of all others
// to their new partitions in one step, so no record overtakes one with its key.

// noteRouting records how the partition was chosen for r, the record at that
// index of the batch.
func (b *batch) noteRouting(r *Record, index int32) {
	switch {
	case r.Key == nil:
	case r.Pinned:
		b.callbacks.pinned = append(b.callbacks.pinned, index)
	default:
		b.routing = b.queue.topic.routing
	}
}

// hashed reports whether the queue has records without a result whose key chose it.
func (q *queue) hashed() bool {
	return slices.ContainsFunc(q.batches, func(b *batch) bool { return b.routing != 0 && b.state != acked && b.state != failed })
}

// movable reports whether the queue's records may be sent elsewhere.
func (q *queue) movable() bool {
	return len(q.batches) > 0 && !slices.ContainsFunc(q.batches, func(b *batch) bool {
		return b.state == inFlight || b.state == acked || b.state == ready && b.inDoubt && !q.fenced()
	})
}

// fenced reports whether the oldest batch was refused for its routing, which
// proves that neither it nor a later one is in the log.
func (q *queue) fenced() bool { return len(q.batches) > 0 && q.batches[0].fenced }

// maybeReroute switches to hashing over all queues, if it can; both locks are held.
func (s *Sender) maybeReroute(t *topic) {
	if int(t.routing) == len(t.queues) || slices.ContainsFunc(t.queues, func(q *queue) bool { return q.hashed() && !q.movable() }) {
		return
	}
	t.routing = int32(len(t.queues))
	var old []*batch
	for _, q := range t.queues {
		if q.hashed() {
			old = append(old, q.withdraw()...)
		}
	}
	for _, b := range old {
		if b.state == failed {
			s.finished = append(s.finished, b)
		} else {
			s.reroute(b)
		}
	}
	s.dispatch(false)
}

// withdraw takes all batches out of the queue and frees their sequence numbers.
func (q *queue) withdraw() []*batch {
	batches := q.batches
	if batches[0].numbered {
		q.nextSeq = batches[0].seq
	}
	// A delayed attempt that no fence stops must not match a reused number.
	if slices.ContainsFunc(batches, func(b *batch) bool { return b.numbered && b.inDoubt && b.routing == 0 }) {
		q.sequenceBroken = true
	}
	q.batches, q.draining, q.failures, q.retryAt = nil, false, 0, 0
	return batches
}

// reroute places the records of a withdrawn batch anew, and frees it.
func (s *Sender) reroute(old *batch) {
	var err error
	if old.buf == nil {
		if old.buf, err = old.builder.Build(); err != nil {
			old.state, old.err = failed, wire.Errorf(wire.CodeInvalidBatch, "build: %v", err)
			s.finished = append(s.finished, old)
			return
		}
	}
	d := wire.Decoder{Pool: s.config.Pool, MaxRecords: wire.MaxBatchBytes}
	defer d.Release()
	q, index, rest := old.queue, int32(0), old.callbacks
	err = wire.Batch(old.buf.B).Records(&d, func(stored *wire.Record) error {
		_, pinned := slices.BinarySearch(old.callbacks.pinned, index)
		r := Record{Partition: q.id.Partition, Pinned: pinned || stored.Key == nil, Key: stored.Key, Value: stored.Value, Headers: stored.Headers}
		b, err := s.place(q.topic, &r, Cost(&r), stored.Time)
		if wire.CodeOf(err) == wire.CodeUnknownPartition { // a faulty partitioner must not lose an accepted record
			r.Pinned = true
			b, err = s.place(q.topic, &r, Cost(&r), stored.Time)
		}
		if err == nil {
			b.created, b.inDoubt = min(b.created, old.created), b.inDoubt || old.inDoubt && !q.idempotent
			rest.moveNext(index, &b.callbacks)
		}
		index++
		return err
	})
	if err != nil {
		panic(fmt.Sprintf("BUG: %s: reroute a batch of %d records: %v", q.id, old.count, err))
	}
	s.buffer.give(old.queue.topic, old.cost)
	s.maintainBy(old.created + s.config.DeliveryTimeout)
	s.free.putBatch(old)
}
