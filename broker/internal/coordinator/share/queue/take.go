package queue

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// A Taker is one fetch, which may take from several queues.
type Taker struct {
	Holder         state.Holder
	Records, Bytes int  // that it still takes; its first record may have any size
	Taken          int  // records
	Reclaim        bool // it takes only inherited locks
	// Resumes says that the member goes on with its work on inherited records, so their deliveries
	// neither count nor shrink. If they shrank, it might not get all of its locks back before they run out.
	Resumes bool
	// Refuses, if set, keeps a record from being taken.
	Refuses func(Pick) bool

	// Inherits is set when the member has, or may have, locks of an earlier session. No other member gets their records.
	Inherits bool
}

// Take locks records for t, in order of offset. Their locks do not run until Start.
// If records are missing from the cache it takes fewer, and NextRead asks for them.
func (q *Queue) Take(t *Taker, now time.Duration) []Pick {
	q.readKeys()
	q.dropExcluded()
	q.parked.wake(q.rules.MaxRecords/2-q.Len(), now) // half of the window is left to other keys
	if t.Reclaim {
		return q.takeTracked(t)
	}
	var picks []Pick
	if !q.retries.lastWasPersistent {
		picks = q.takePersistent(t)
	}
	if len(picks) > 0 {
		t.Inherits = true // the search for inherited locks is incomplete
	} else {
		picks = q.takeOthers(t, now)
	}
	if len(picks) == 0 {
		picks = q.takePersistent(t)
	}
	if len(picks) > 0 {
		q.retries.lastWasPersistent = picks[0].before >= persistentAfter
	}
	return picks
}

// Retried reports whether the last hand-out began with a record that had failed many times.
func (q *Queue) Retried() bool { return q.retries.lastWasPersistent }

// takePersistent takes the persistent records that have waited longest.
func (q *Queue) takePersistent(t *Taker) (picks []Pick) {
	if !q.retries.mayHavePersistent || t.Taken > 0 || t.Records == 0 {
		return nil
	}
	defer q.sweep()
	var due []*record
	q.retries.mayHavePersistent = false
	for i := range q.window.records {
		r := &q.window.records[i]
		q.retries.noteDeliveries(r)
		if r.persistent() && !r.blocked && q.order.covers(r.offset) {
			due = append(due, r)
		}
	}
	slices.SortStableFunc(due, func(a, b *record) int { return cmp.Compare(a.until, b.until) })
	for _, r := range due {
		if t.Records == 0 {
			break
		}
		if p, gone := q.locate(r, ToDeliver); gone {
			q.skip(r)
		} else if p.Batch == nil {
			break
		} else {
			picks = q.offer(t, r, p, picks)
		}
	}
	slices.SortFunc(picks, func(a, b Pick) int { return cmp.Compare(a.Ref().Offset, b.Ref().Offset) })
	return picks
}

func (q *Queue) takeOthers(t *Taker, now time.Duration) []Pick {
	if !q.order.complete() {
		return q.takeTracked(t)
	}
	for {
		q.refill(now)
		picks := q.scan(t, q.takeTracked(t), now)
		freed := t.Records > 0 && q.Full() && q.park(t.Taken == 0, now)
		if len(picks) > 0 || !freed {
			return picks
		}
	}
}

// readKeys rebuilds the order of restored records, as far as the cache has them.
func (q *Queue) readKeys() {
	if q.order.complete() {
		return
	}
	defer q.sweep()
	for i := q.window.search(q.order.keyedTo); i < q.Len(); i++ {
		r := &q.window.records[i]
		q.order.keyedTo = r.offset
		if r.key != 0 || r.kind.Dead() && !q.rules.Strict {
			q.order.chain(r)
			continue
		}
		switch p, gone := q.locate(r, ToDeliver); {
		case gone && r.kind.Dead():
		case gone && r.kind != state.Locked:
			q.skip(r)
		case p.Batch == nil: // if it is gone, any later record could be of its key until the lock ends
			return
		default:
			r.key = p.Ref().Key
			q.order.chain(r)
		}
	}
	q.order.keyedTo = allKeyed
	for i := range q.window.records { // only the first of a key can have been given back
		r := &q.window.records[i]
		r.mayBeSeen = r.mayBeSeen && !r.blocked
	}
}

func (q *Queue) takeTracked(t *Taker) (picks []Pick) {
	defer q.sweep()
	for i := range q.window.records {
		r := &q.window.records[i]
		if t.Records == 0 || !q.order.covers(r.offset) {
			t.Inherits = true // the search for inherited locks is incomplete
			break
		}
		inherited := r.kind == state.Locked && r.holder.Member == t.Holder.Member && r.holder != t.Holder &&
			r.until != Never && (!q.rules.exhausted(r) || r.restored)
		t.Inherits = t.Inherits || inherited
		r.claimed = r.claimed || inherited
		if r.blocked || (r.kind != state.Available || t.Reclaim) && !inherited || r.persistent() {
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
	space, size := t.Records, int(p.Ref().End-p.Ref().Start)
	if p.Inherited = r.kind == state.Locked; !p.Inherited || !t.Resumes {
		space = min(space, q.retries.maxDelivery(r, q.rules.MaxDeliveries)-t.Taken)
	}
	switch {
	case space <= 0:
		return picks
	case t.Taken > 0 && size > t.Bytes:
		t.Records = 0
		return picks
	case t.Refuses != nil && t.Refuses(p):
		r.stalled = true
		return picks
	}
	p.before = r.deliveries
	if !p.Inherited || !t.Resumes && !q.rules.exhausted(r) { // else the delivery is repeated
		r.deliveries = min(r.deliveries, math.MaxInt16-1) + 1
	}
	p.Deliveries = r.deliveries
	r.kind, r.holder, r.until = state.Locked, t.Holder, Never
	r.stalled, r.claimed = false, false
	q.changes++
	if picks == nil {
		picks = make([]Pick, 0, min(space, q.Len()+int(q.Cache.end(q.next)-q.next), q.rules.MaxRecords))
	}
	t.Records, t.Bytes, t.Taken = space-1, t.Bytes-size, t.Taken+1
	q.retries.noteDeliveries(r)
	return append(picks, p)
}

// scan admits records from the scan position until t is satisfied.
func (q *Queue) scan(t *Taker, picks []Pick, now time.Duration) []Pick {
	q.passGap()
	if !q.Full() {
		q.order.chains.preload(min(t.Records, int(q.Cache.end(q.next)-q.next)))
	}
	for t.Records > 0 && !q.Full() {
		b := q.Cache.find(q.next)
		if b == nil {
			q.Cache.want(ToScan, q.next)
			break
		}
		q.Reach(b.Era)
		q.Growth.stopped = q.Growth.holds(0, q.next)
		if q.Growth.stopped {
			break
		}
		q.changes++
		i, _ := b.search(q.next)
		for ; i < len(b.Records) && t.Records > 0 && !q.Full(); i++ {
			ref := &b.Records[i]
			q.next = ref.Offset + 1
			if b.excludes(i) {
				q.noteFiltered(ref.Offset)
				continue
			}
			if q.passParked(ref) {
				continue
			}
			if r := q.admit(ref, now); !r.blocked {
				picks = q.offer(t, r, Pick{Batch: b, Index: int32(i)}, picks)
			}
		}
		if i == len(b.Records) {
			q.next = b.Next
		}
	}
	return picks
}

// Start makes the locks of a result of Take run, because the records are being sent.
func (q *Queue) Start(h state.Holder, picks []Pick, now time.Duration) {
	q.window.eachHeld(h, picks, func(r *record, _ Pick) {
		r.restored, r.mayBeSeen = false, true
		q.window.wait(r, now+q.rules.Lock)
	})
}

// Return undoes a Take whose records were never sent.
func (q *Queue) Return(h state.Holder, picks []Pick, now time.Duration) {
	q.window.eachHeld(h, picks, func(r *record, p Pick) {
		r.deliveries = p.before
		q.changes++
		if p.Inherited { // the member may still be working on the earlier delivery
			r.holder.Session = 0
			q.window.wait(r, now+q.rules.Lock)
		} else {
			r.kind, r.until = state.Available, now
		}
	})
}

// Resend turns the running locks of h into inherited ones, so that its member gets their records again, even a last delivery.
func (q *Queue) Resend(h state.Holder) {
	for i := range q.window.records {
		if r := &q.window.records[i]; r.heldBy(h) && r.until != Never {
			r.holder.Session, r.restored = 0, true
		}
	}
}

// Prospects estimates how many records could be handed out now, from a log that ends at end.
func (q *Queue) Prospects(end wire.Offset) int {
	n := len(q.parked.ready) + int(max(min(end-q.next, wire.Offset(q.rules.MaxRecords-q.Len())), 0))
	for i := range q.window.records {
		if r := &q.window.records[i]; r.kind == state.Available && !r.blocked {
			n++
		}
	}
	return n
}
