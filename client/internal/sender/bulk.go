package sender

import (
	"context"
	"fmt"
	"time"
	"unsafe"
)

// burstBytes from one call are a burst: enough for a request, and probably all that the
// caller has for now.
const burstBytes = 64 << 10

// EnqueueAll is Enqueue for many records, and returns how many it accepted.
func (s *Sender) EnqueueAll(ctx context.Context, rs []Record, done RunCallback, wait bool) (int, error) {
	for from := 0; from < len(rs); {
		n, req, err := s.acceptSome(ctx, rs, from, done, modeFor(wait))
		req.sendClaimed()
		if from += n; err != nil {
			return from, err
		}
	}
	return len(rs), nil
}

// acceptSome adds records from rs[from] on, until the buffer is full or they amount to two
// requests. It dispatches only then, so that they share a request, which it may return for
// the caller to send.
func (s *Sender) acceptSome(ctx context.Context, rs []Record, from int, done RunCallback, mode acceptMode) (taken int, req *request, err error) {
	s.lockBoth()
	defer s.unlockBoth()
	t, err := s.admit(ctx, &rs[from], Cost(&rs[from]), mode)
	if err != nil {
		return 0, nil, err
	}
	s.inBurst = Cost(&rs[from])*int64(len(rs)-from) >= burstBytes
	defer func() { s.inBurst = false }()
	w := bulk{rs: rs, next: from, done: done, when: rs[from].Time, ms: rs[from].Millis()}
	for err == nil && w.next < len(rs) && w.accepted <= 2*int64(s.requestBytes) && s.accepts(t) {
		r := &rs[w.next]
		n := Cost(r)
		if r.Topic != t.name || w.next > from && t.lacks(r) || n > s.buffer.space(t) {
			break
		}
		switch err = s.placeNext(&w, t, n); {
		case err != nil:
		case w.startsRun():
			s.beginRun(&w)
			s.mu.Unlock()
			err = w.encodeRun()
			s.mu.Lock()
			s.endRun(&w)
		case t.partitioner == nil:
			err = s.scatter(&w, t)
		}
	}
	for _, l := range s.changed {
		l.burst = w.accepted >= burstBytes && w.next == len(rs)
	}
	return w.next - from, s.dispatch(true), err
}

// accepts reports whether t is still valid. While mu was unlocked, it may have been
// deleted or the sender closed.
func (s *Sender) accepts(t *topic) bool { return s.recent == t && !s.draining }

// A bulk is the progress of one acceptSome call. It belongs to the holder of acceptMu.
type bulk struct {
	rs       []Record
	done     RunCallback
	next     int       // index in rs
	b        *batch    // holds the previous record
	accepted int64     // the cost of the records so far
	when     time.Time // the previous record's event time, which the next one usually shares
	ms       int64     // the same in milliseconds

	// The current run: consecutive records that are encoded into b while mu is unlocked.
	maxCost  int64 // the free buffer space at its start
	maxBytes int   // of b
	count    int32
	cost     int64
	full     bool // rs[next] does not fit b
}

// placeNext places the next record, which costs n.
func (s *Sender) placeNext(w *bulk, t *topic, n int64) error {
	r := &w.rs[w.next]
	if r.Time != w.when {
		w.when, w.ms = r.Time, r.Millis()
	}
	b, err := s.place(t, r, n, w.ms)
	if err != nil {
		return err
	}
	w.placed(b, n)
	return nil
}

// scatter is a fast path of placeNext, for records that have a key, the previous record's
// time, and space in the open batch of their partition.
func (s *Sender) scatter(w *bulk, t *topic) error {
	space := min(s.buffer.space(t), 2*int64(s.requestBytes)-w.accepted)
	for w.next < len(w.rs) {
		r := &w.rs[w.next]
		n := Cost(r)
		if space -= n; space < 0 || r.Key == nil || r.Pinned || r.Time != w.when || !sameString(r.Topic, w.rs[w.next-1].Topic) {
			break
		}
		b := t.queues[PartitionOf(r.Key, t.routing)].openBatch()
		if b == nil || !b.fits(n) {
			break
		}
		if ok, err := b.builder.Add(w.ms, r.Key, r.Value, r.Headers); !ok {
			return err
		}
		b.routing = t.routing
		s.charge(b, 1, n)
		w.placed(b, n)
	}
	return nil
}

// placed notes that the next record, which costs n, is in b.
func (w *bulk) placed(b *batch, n int64) {
	if b != w.b || b.count == 1 {
		b.callbacks.addRun(w.done, w.next)
	}
	b.callbacks.extend(1)
	w.b, w.next, w.accepted = b, w.next+1, w.accepted+n
}

// sameString is a == b. Topic names usually share their memory, and the call that compares
// bytes would take a third of a loop over records.
func sameString(a, b string) bool {
	return len(a) == len(b) && (unsafe.StringData(a) == unsafe.StringData(b) || a == b)
}

// startsRun reports whether the next record is likely to join the same batch. For records
// with keys, unlocking would cost more than encoding.
func (w *bulk) startsRun() bool {
	if w.next == len(w.rs) || w.b.state != filling {
		return false
	}
	r, q := &w.rs[w.next], w.b.queue
	return r.Keyless() || r.Pinned && r.Partition == q.id.Partition || len(q.topic.queues) == 1
}

// beginRun reserves the batch until endRun.
func (s *Sender) beginRun(w *bulk) {
	w.b.encoding = true
	w.maxCost, w.maxBytes = s.buffer.space(w.b.queue.topic), w.b.queue.topic.batchBytes
	w.count, w.cost, w.full = 0, 0, false
}

// endRun accounts for the run, and catches up on what happened to its batch meanwhile.
func (s *Sender) endRun(w *bulk) {
	b := w.b
	if b.skipped || w.full {
		s.markChanged(b.queue)
	}
	b.encoding, b.skipped = false, false
	b.callbacks.extend(w.count)
	s.charge(b, w.count, w.cost)
	w.accepted += w.cost
	switch {
	case b.state == failed:
		s.collect(b.queue)
		s.deliverSoon()
	case w.full:
		s.closeBatch(b, true)
	}
}

// encodeRun encodes records until one belongs elsewhere or does not fit. It runs while mu
// is unlocked.
func (w *bulk) encodeRun() error {
	q, to := w.b.queue, w.b.builder
	t := q.topic
	last := &w.rs[w.next-1]
	for w.next < len(w.rs) {
		r := &w.rs[w.next]
		n := Cost(r)
		if w.cost+n > w.maxCost || r.Topic != t.name {
			break
		}
		// Keyless records change their partition only when a batch is closed.
		if r.Keyless() && !last.Keyless() || !r.Keyless() && !t.goesTo(q, r) {
			break
		}
		if w.full = int64(to.Len())+n > int64(w.maxBytes); w.full {
			break
		}
		if r.Time != w.when {
			w.when, w.ms = r.Time, r.Millis()
		} else if r.bare() {
			w.encodeBare()
			continue
		}
		if _, err := to.Add(w.ms, r.Key, r.Value, r.Headers); err != nil {
			return err
		}
		w.b.noteRouting(r, w.b.count+w.count)
		w.advance(1, n)
		last = r
	}
	return nil
}

// encodeBare encodes the next record, which is bare, fits and has the previous one's time,
// together with following ones of the same kind.
func (w *bulk) encodeBare() {
	var values [64][]byte
	to, rs := w.b.builder, w.rs[w.next:min(len(w.rs), w.next+len(values))]
	space := min(w.maxCost-w.cost, int64(w.maxBytes-to.Len()))
	n, left := gather(values[:], rs, space)
	if took := to.AddValues(w.ms, values[:n]); took != n {
		panic(fmt.Sprintf("BUG: a batch with space for %d bytes took %d of %d records that cost %d", space, took, n, space-left))
	}
	w.advance(n, space-left)
}

// gather collects the values of the leading records that are bare, share the first one's
// time and topic, and fit into space. It returns their number and the space left.
func gather(values [][]byte, rs []Record, space int64) (n int, left int64) {
	values, first := values[:len(rs)], &rs[0]
	for n = range rs {
		r := &rs[n]
		after := space - recordOverhead - int64(len(r.Value))
		if after < 0 || !r.bare() || r.Time != first.Time || !sameString(r.Topic, first.Topic) {
			return n, space
		}
		values[n], space = r.Value, after
	}
	return len(rs), space
}

func (w *bulk) advance(n int, cost int64) {
	w.next += n
	w.count += int32(n)
	w.cost += cost
}
