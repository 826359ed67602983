package sender

import (
	"github.com/teralog/teralog/wire"
)

// place encodes a record of cost n and event time at into the open batch of its partition,
// or into a new one.
func (s *Sender) place(t *topic, r *Record, n, at int64) (*batch, error) {
	q, err := s.queueFor(t, r, n)
	if err != nil {
		return nil, err
	}
	if q.idempotent && q.producer == wire.NoProducer && s.identity.producer != wire.NoProducer {
		q.adopt(s.identity.producer, s.identity.epoch)
		s.markChanged(q) // its earlier batches can be sent now
	}
	if b := q.openBatch(); b != nil {
		if b.fits(n) {
			ok, err := b.builder.Add(at, r.Key, r.Value, r.Headers)
			if err != nil {
				return nil, err
			}
			if ok {
				b.noteRouting(r, b.count)
				s.charge(b, 1, n)
				return b, nil
			}
		}
		s.closeBatch(b, true)
	}
	s.markChanged(q)
	return s.placeFirst(q, r, n, at)
}

// queueFor chooses the partition of a record of cost n. If a keyless record does not fit
// the open batch, it chooses again after closing that. Otherwise the record could start a
// batch in a partition that gets no more.
func (s *Sender) queueFor(t *topic, r *Record, n int64) (*queue, error) {
	q, err := t.queueOf(r)
	if err != nil || !r.Keyless() {
		return q, err
	}
	if b := q.openBatch(); b != nil && !b.fits(n) {
		s.closeBatch(b, true)
		s.markChanged(q)
		return t.queueOf(r)
	}
	return q, nil
}

// placeFirst starts a batch with a record.
func (s *Sender) placeFirst(q *queue, r *Record, n, at int64) (*batch, error) {
	b := s.newBatch(q)
	b.created = s.now()
	q.topic.usedAt = b.created
	_, err := b.builder.Add(at, r.Key, r.Value, r.Headers)
	if wire.CodeOf(err) == wire.CodeTooLarge {
		q.putBuilder(b.builder)
		b.oversized, b.builder = true, s.config.newBuilder(q.id, wire.LargestBatch(r.Topic, s.config.TxnID != ""))
		_, err = b.builder.Add(at, r.Key, r.Value, r.Headers)
	}
	if err != nil {
		s.free.putBatch(b)
		return nil, err
	}
	q.batches = append(q.batches, b)
	if !q.active {
		q.active = true
		s.active = append(s.active, q)
	}
	if b.created >= s.metadata.dueAt {
		s.metadata.dueAt, s.metadata.wanted = b.created+s.config.MetadataMaxAge, true
		s.wakeUp()
	}
	s.maintainBy(b.created + s.config.DeliveryTimeout)
	b.noteRouting(r, 0)
	s.charge(b, 1, n)
	if b.oversized {
		s.closeBatch(b, true)
	}
	return b, nil
}

// charge accounts for records that were added to b.
func (s *Sender) charge(b *batch, records int32, cost int64) {
	b.count += records
	b.cost += cost
	s.buffer.take(b.queue.topic, cost)
}

func (s *Sender) newBatch(q *queue) *batch {
	b := s.free.batch(q)
	b.builder = q.builder(&s.config)
	return b
}

// closeBatch lets no more records into b, because it is full or about to be sent.
func (s *Sender) closeBatch(b *batch, full bool) {
	if b.state != filling {
		return
	}
	b.state = ready
	q := b.queue
	sticky, n := &q.topic.sticky, int32(len(q.topic.queues))
	sticky.add(q.id.Partition, n, b.bytes())
	// The broker writes consecutive batches of a partition at once, but only a
	// window of them can be in flight.
	if !full || sticky.filled >= s.stickyBytes() || len(q.batches) >= q.window {
		sticky.advance(q.id.Partition, n)
	}
	if q.link != nil {
		q.link.addReady(q, b)
	}
}

// stickyBytes returns how many bytes of keyless records a partition gets in a row: those
// of one request. Each further partition in a request costs the broker a write, and a file
// range for each reader.
func (s *Sender) stickyBytes() int {
	if s.inBurst {
		return 2 * s.requestBytes
	}
	return s.requestBytes
}
