package queue

import (
	"math"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
)

// A Taker is one fetch, which may take from several queues.
type Taker struct {
	Holder         state.Holder
	Records, Bytes int  // that it still takes; its first record may have any size
	Served         bool // it has a record
	// Refuses, if set, keeps a record from being taken.
	Refuses func(Pick) bool

	// Inherits is set when the member has locks of an earlier session. They go to no one else.
	Inherits bool
}

// Take locks records for t, in order of offset. Their locks do not run until Start.
// If records are missing from the cache it takes fewer, and NextRead asks for them.
func (q *Queue) Take(t *Taker, now time.Duration) []Pick {
	if q.readKeys(); q.keyedTo == allKeyed {
		q.refill()
	}
	picks := q.takeTracked(t)
	if q.keyedTo == allKeyed {
		picks = q.scan(t, picks, now)
	}
	return picks
}

// readKeys rebuilds the order of restored records, as far as the cache has them.
func (q *Queue) readKeys() {
	if q.keyedTo == allKeyed {
		return
	}
	defer q.sweep()
	for i := q.search(q.keyedTo); i < len(q.records); i++ {
		r := &q.records[i]
		if q.keyedTo = r.offset; r.kind.Dead() {
			continue
		}
		switch p, gone := q.locate(r, ToDeliver); {
		case gone && r.kind != state.Locked:
			q.skip(r)
		case p.Batch == nil: // if it is gone, any later record could be of its key until the lock ends
			return
		default:
			r.key = p.Ref().Key
			q.chain(r)
		}
	}
	q.keyedTo = allKeyed
}

func (q *Queue) takeTracked(t *Taker) (picks []Pick) {
	defer q.sweep()
	for i := range q.records {
		r := &q.records[i]
		if t.Records == 0 || r.offset >= q.keyedTo {
			t.Inherits = true // it is not known
			break
		}
		inherited := r.kind == state.Locked && r.holder.Member == t.Holder.Member && r.holder != t.Holder &&
			r.until != Never && (r.deliveries < q.rules.MaxDeliveries || r.restored)
		t.Inherits = t.Inherits || inherited
		if r.blocked || r.kind != state.Available && !inherited {
			continue
		}
		if p, gone := q.locate(r, ToDeliver); gone && !inherited {
			q.skip(r)
		} else if p.Batch != nil {
			picks = q.offer(t, r, p, picks)
		}
	}
	return picks
}

// offer adds r to picks if t takes it.
func (q *Queue) offer(t *Taker, r *record, p Pick, picks []Pick) []Pick {
	// A record that crashes its consumer must not make dead letters of those sent with it.
	alone := r.unanswered && r.deliveries >= q.rules.MaxDeliveries-1
	size := int(p.Ref().End - p.Ref().Start)
	p.Inherited = r.kind == state.Locked
	switch {
	case t.Served && alone:
		return picks
	case t.Served && size > t.Bytes:
		t.Records = 0
		return picks
	case t.Refuses != nil && t.Refuses(p):
		r.stalled = true
		return picks
	}
	p.before = r.deliveries
	if !p.Inherited || r.deliveries < q.rules.MaxDeliveries { // else the last delivery is repeated
		r.deliveries = min(r.deliveries, math.MaxInt16-1) + 1
	}
	p.Deliveries = r.deliveries
	r.kind, r.holder, r.until, r.stalled = state.Locked, t.Holder, Never, false
	q.changes++
	if picks == nil {
		picks = make([]Pick, 0, min(t.Records, 512))
	}
	if t.Records, t.Bytes, t.Served = t.Records-1, t.Bytes-size, true; alone {
		t.Records = 0
	}
	return append(picks, p)
}

// Full reports whether the window admits no more records.
func (q *Queue) Full() bool { return len(q.records)+len(q.parked) >= q.rules.MaxRecords }

// scan admits records from the scan position until t is satisfied.
func (q *Queue) scan(t *Taker, picks []Pick, now time.Duration) []Pick {
	for t.Records > 0 && (!q.Full() || q.park(now)) {
		b := q.cache.find(q.next)
		if b == nil {
			q.cache.want(ToScan, q.next)
			break
		}
		q.changes++
		i, _ := b.search(q.next)
		for ; i < len(b.Records) && t.Records > 0 && !q.Full(); i++ {
			ref := &b.Records[i]
			if q.next = ref.Offset + 1; q.passParked(ref.Key) {
				continue
			}
			if r := q.admit(ref); !r.blocked {
				picks = q.offer(t, r, Pick{Batch: b, Index: int32(i)}, picks)
			}
		}
		if i == len(b.Records) {
			q.next = b.Next
		}
	}
	return picks
}

// admit appends a record to the window. The result is valid until the next change of that.
func (q *Queue) admit(ref *Ref) *record {
	q.records = append(q.records, record{offset: ref.Offset, key: ref.Key})
	r := &q.records[len(q.records)-1]
	q.chain(r)
	return r
}

// eachHeld calls f for the picks that h still holds.
func (q *Queue) eachHeld(h state.Holder, picks []Pick, f func(*record, Pick)) {
	if len(picks) == 0 {
		return
	}
	i := q.search(picks[0].Ref().Offset)
	for _, p := range picks {
		offset := p.Ref().Offset
		for i < len(q.records) && q.records[i].offset < offset {
			i++
		}
		if i == len(q.records) {
			return
		}
		if r := &q.records[i]; r.offset == offset && r.kind == state.Locked && r.holder == h && r.deliveries == p.Deliveries {
			f(r, p)
		}
	}
}

// Start makes the locks of a result of Take run, because the records are being sent.
func (q *Queue) Start(h state.Holder, picks []Pick, now time.Duration) {
	q.eachHeld(h, picks, func(r *record, _ Pick) {
		r.restored = false
		q.wait(r, now+q.rules.Lock)
	})
}

// Return undoes a Take whose records were never sent.
func (q *Queue) Return(h state.Holder, picks []Pick, now time.Duration) {
	q.eachHeld(h, picks, func(r *record, p Pick) {
		r.deliveries = p.before
		q.changes++
		if p.Inherited { // the member may still be working on the earlier delivery
			r.holder.Session = 0
			q.wait(r, now+q.rules.Lock)
		} else {
			r.kind = state.Available
		}
	})
}
