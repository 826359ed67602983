package client

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// When a topic grows, its leaders refuse batches whose keys were hashed over the
// old number of partitions. The producer keeps hashing the old way until it knows
// which of those batches are in the log. It then moves the records of all others
// to their new partitions in one step, so no record overtakes one with its key.

// noteRouting records how the partition was chosen for r, the record at that
// index of the batch.
func (b *batch) noteRouting(r *Record, index int32) {
	switch {
	case r.Key == nil:
	case r.Pinned:
		b.done.pinned = append(b.done.pinned, index)
	default:
		b.routing = b.lane.topic.routing
	}
}

// hashed reports whether the lane has records without a result whose key chose it.
func (l *lane) hashed() bool {
	return slices.ContainsFunc(l.batches, func(b *batch) bool { return b.routing != 0 && b.state != acked && b.state != refused })
}

// movable reports whether the lane's records may be sent elsewhere.
func (l *lane) movable() bool {
	return len(l.batches) > 0 && !slices.ContainsFunc(l.batches, func(b *batch) bool {
		return b.state == inFlight || b.state == acked || b.state == waiting && b.doubt && !l.fenced()
	})
}

// fenced reports whether the oldest batch was refused for its routing, which
// proves that neither it nor a later one is in the log.
func (l *lane) fenced() bool { return len(l.batches) > 0 && l.batches[0].fenced }

// maybeReroute switches to hashing over all lanes, if it can; both mutexes are held.
func (p *Producer) maybeReroute(t *outTopic) {
	if int(t.routing) == len(t.lanes) || slices.ContainsFunc(t.lanes, func(l *lane) bool { return l.hashed() && !l.movable() }) {
		return
	}
	t.routing = int32(len(t.lanes))
	var old []*batch
	for _, l := range t.lanes {
		if l.hashed() {
			old = append(old, l.withdraw()...)
		}
	}
	for _, b := range old {
		if b.state == refused {
			p.finished = append(p.finished, b)
		} else {
			p.reroute(b)
		}
	}
	p.announce(false)
}

// withdraw takes all batches out of the lane and frees their sequence numbers.
func (l *lane) withdraw() []*batch {
	batches := l.batches
	if batches[0].numbered {
		l.next = batches[0].seq
	}
	// A delayed attempt that no fence stops must not match a reused number.
	if slices.ContainsFunc(batches, func(b *batch) bool { return b.numbered && b.doubt && b.routing == 0 }) {
		l.stale = true
	}
	l.batches, l.draining, l.failures, l.until = nil, false, 0, 0
	return batches
}

// reroute places the records of a withdrawn batch anew, and frees it.
func (p *Producer) reroute(old *batch) {
	var err error
	if old.buf == nil {
		if old.buf, err = old.builder.Build(); err != nil {
			old.state, old.err = refused, wire.Errorf(wire.CodeInvalidBatch, "build: %v", err)
			p.finished = append(p.finished, old)
			return
		}
	}
	d := wire.Decoder{Pool: frames, MaxRecords: wire.MaxBatchBytes}
	defer d.Release()
	l, index, rest := old.lane, int32(0), old.done
	err = wire.Batch(old.buf.B).Records(&d, func(stored *wire.Record) error {
		_, pinned := slices.BinarySearch(old.done.pinned, index)
		r := Record{Partition: l.id.Partition, Pinned: pinned || stored.Key == nil, Key: stored.Key, Value: stored.Value, Headers: stored.Headers}
		b, err := p.place(l.topic, &r, cost(&r), stored.Time)
		if err == nil {
			b.born, b.doubt = min(b.born, old.born), b.doubt || old.doubt && !l.idempotent
			rest.moveNext(index, &b.done)
		}
		index++
		return err
	})
	if err != nil {
		panic(fmt.Sprintf("BUG: %s: reroute a batch of %d records: %v", l.id, old.count, err))
	}
	p.used -= old.cost
	p.tendBy(old.born + p.o.DeliveryTimeout)
	p.spare.putBatch(old)
}

// moveNext adds the receipt of the record at index to another batch's. It consumes
// r, so it must be called for each index in turn.
func (r *receipts) moveNext(index int32, to *receipts) {
	for len(r.runs) > 0 && index >= r.runs[0].at+r.runs[0].n {
		r.runs = r.runs[1:]
	}
	if len(r.runs) > 0 && index >= r.runs[0].at {
		to.addRun(r.runs[0].done, r.runs[0].from+int(index-r.runs[0].at))
		to.extend(1)
		return
	}
	to.add(r.one[0])
	r.one = r.one[1:]
}
