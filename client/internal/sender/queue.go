package sender

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/wire"
)

// A queue holds the batches of one partition. It is a state machine without a lock or a clock.
//
// Three rules keep the order:
//
//   - Batches are sent oldest first.
//   - After a failed attempt, nothing is sent until all responses have arrived.
//   - Several batches may be in flight only with a producer id, since the broker then
//     refuses any that is out of sequence.
//
// Sequences have no gaps. When a numbered batch fails for good, or the broker has forgotten
// the producer, the queue gets a new id and numbers the rest from 0; see adopt.
type queue struct {
	topic *topic
	id    wire.PartitionID

	batches  []*batch // oldest first
	inFlight int
	// window is how many of the oldest batches may be in flight. Acknowledged batches
	// behind an unfinished one count too; see MaxInFlight.
	window int

	idempotent     bool
	producer       wire.ProducerID // wire.NoProducer: none yet
	epoch          int16
	nextSeq        int32
	sequenceBroken bool // nothing more can be sent under this producer id

	draining bool // an attempt has failed since the last send
	failures int  // consecutive
	retryAt  time.Duration
	fatal    error // if not nil, every batch fails with it

	link        *link // to the leader; nil: there is none
	leaderEpoch wire.Epoch
	cause       error // what delayed the queue at the last maintenance
	listed      bool  // in link.queues
	active      bool  // in Sender.active

	builders []*wire.Builder // unused ones
}

// idle reports whether nothing is buffered or in flight.
func (q *queue) idle() bool { return len(q.batches) == 0 }

// stuck reports whether a record would wait here: the partition has no leader,
// or its leader is failing or silent.
func (q *queue) stuck() bool { return q.link == nil || q.link.overdue || !q.idle() && q.failures > 0 }

// seeksLeader reports whether records wait here that new metadata may release.
func (q *queue) seeksLeader() bool {
	b := q.head()
	return b != nil && q.fatal == nil && (q.link == nil || b.err != nil && retry.Judge(b.err).Stale)
}

// openBatch returns the batch that takes records, or nil.
func (q *queue) openBatch() *batch {
	if n := len(q.batches); n > 0 && q.batches[n-1].state == filling {
		return q.batches[n-1]
	}
	return nil
}

// head returns the oldest batch without a result, or nil.
func (q *queue) head() *batch {
	for _, b := range q.batches {
		if b.state != acked && b.state != failed {
			return b
		}
	}
	return nil
}

// due returns the oldest batch that may be sent now, or else the time until one may. That
// is 0 if it depends on a response or a record.
func (q *queue) due(now, linger time.Duration) (b *batch, wait time.Duration) {
	if q.draining && q.inFlight > 0 || q.needsID() || q.fenced() {
		return nil, 0
	}
	for _, b := range q.batches[:min(q.window, len(q.batches))] {
		switch {
		case b.state != filling && b.state != ready:
			continue
		case b.encoding:
			b.skipped = true
			return nil, 0
		case now < q.retryAt:
			return nil, q.retryAt - now
		case b.state == filling && now < b.created+linger:
			return nil, b.created + linger - now
		}
		return b, 0
	}
	return nil, 0
}

// needsID reports whether the queue can send nothing before adopt.
func (q *queue) needsID() bool {
	return q.idempotent && (q.producer == wire.NoProducer || q.sequenceBroken)
}

// markSent puts a batch that due returned in flight. The first attempt numbers it.
func (q *queue) markSent(b *batch) {
	if q.idempotent && !b.numbered {
		b.seq, b.numbered = q.nextSeq, true
		q.nextSeq = wire.NextSequence(q.nextSeq, b.count)
	}
	b.state = inFlight
	b.attempts++
	q.inFlight++
	q.draining = false
}

// applyResult takes the result of an attempt. It reports whether the metadata may be
// stale, and whether the caller must split b at once. wait returns the backoff after n
// consecutive failures, given the broker's hint.
func (q *queue) applyResult(b *batch, err error, now time.Duration, wait func(n int, hint time.Duration) time.Duration) (stale, split bool) {
	if b.state != inFlight {
		panic(fmt.Sprintf("BUG: %s: result for a batch in state %d", q.id, b.state))
	}
	q.inFlight--
	if err == nil {
		b.state = acked
		if !q.draining {
			q.failures, q.retryAt = 0, 0
		}
		return false, false
	}
	v := retry.Judge(err)
	b.err = err
	b.inDoubt = b.inDoubt || !v.Definite
	b.state = ready
	first := !q.draining
	q.draining = true
	switch {
	case q.fatal != nil:
		q.fail(b, q.fatal)
	case q.sequenceGap(err):
		// This is expected behind a failed batch. At the head it means that the
		// broker has forgotten the producer.
		q.sequenceBroken = q.sequenceBroken || q.head() == b
	case errors.Is(err, wire.CodeStaleRouting) && !b.abandoned:
		b.fenced = q.head() == b
	case b.splittable(err):
		return v.Stale, true // the pieces need no backoff
	case !v.Again, b.abandoned:
		q.fail(b, err)
	}
	if b.state == ready {
		if first {
			q.failures++
		}
		q.retryAt = max(q.retryAt, now+wait(max(q.failures, 1), v.Wait))
	}
	return v.Stale, false
}

// sequenceGap reports whether err means that the broker lacks earlier batches.
func (q *queue) sequenceGap(err error) bool {
	return q.idempotent && (errors.Is(err, wire.CodeUnknownProducer) || errors.Is(err, wire.CodeOutOfOrderSequence))
}

// fail ends a batch for good. If it is numbered, that leaves a gap.
func (q *queue) fail(b *batch, err error) {
	b.state, b.err = failed, err
	if b.numbered {
		q.sequenceBroken = true
	}
}

// adopt switches to a producer id that this partition has not seen, and numbers the
// remaining batches from 0. None may be in flight.
func (q *queue) adopt(id wire.ProducerID, epoch int16) {
	if q.inFlight > 0 {
		panic(fmt.Sprintf("BUG: %s: new producer id with %d batches in flight", q.id, q.inFlight))
	}
	q.failInDoubt()
	q.producer, q.epoch, q.nextSeq, q.sequenceBroken = id, epoch, 0, false
	for _, b := range q.batches {
		if !b.numbered || b.state != ready {
			continue
		}
		b.seq = q.nextSeq
		q.nextSeq = wire.NextSequence(q.nextSeq, b.count)
		if b.buf != nil {
			b.unshare(q.topic.pool)
			wire.Batch(b.buf.B).SetProducer(id, epoch, b.seq)
		}
	}
}

// failInDoubt fails each batch that may be in the log under the old producer id, and all
// before it. Under a new id they could be duplicated or reordered.
func (q *queue) failInDoubt() {
	last := -1
	for i, b := range q.batches {
		if b.state == ready && b.inDoubt {
			last = i
		}
	}
	for _, b := range q.batches[:last+1] {
		if b.state == ready {
			q.fail(b, b.err)
		}
	}
}

// failAll fails the unsent batches now, and those in flight unless they are acknowledged.
func (q *queue) failAll(err error) {
	q.fatal = err
	for _, b := range q.batches {
		if b.state == filling || b.state == ready {
			q.fail(b, err)
		}
	}
}

// expire fails the batches older than timeout, and returns when the next expires, or 0. A
// batch in flight is passed to abandon instead. It keeps its place until its response,
// since later sequences depend on it.
func (q *queue) expire(now, timeout time.Duration, abandon func(*batch)) (next time.Duration) {
	for _, b := range q.batches {
		switch {
		case b.abandoned || b.state == acked || b.state == failed:
		case now < b.created+timeout:
			return b.created + timeout
		case b.state == inFlight:
			b.inDoubt = true
			abandon(b)
		default:
			q.fail(b, retry.WithCause(retry.ErrTimeout, cmp.Or(q.cause, b.err)))
		}
	}
	return 0
}

// pop removes the oldest batch if it has a result, so callbacks run in the order of the
// records.
func (q *queue) pop() *batch {
	if len(q.batches) == 0 {
		return nil
	}
	b := q.batches[0]
	if b.encoding || b.state != acked && b.state != failed {
		return nil
	}
	q.batches = slices.Delete(q.batches, 0, 1) // unlike reslicing, this keeps the capacity
	if len(q.batches) == 0 {
		q.draining = false
		if !q.sequenceBroken {
			q.failures, q.retryAt = 0, 0
		}
	}
	return b
}
