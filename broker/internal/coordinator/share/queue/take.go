package queue

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Taker is one fetch, which may take from several queues.
type Taker struct {
	Holder         state.Holder
	Records, Bytes int  // that it still takes; its first record may have any size
	Taken          int  // records
	Reclaim        bool // it takes only inherited locks
	// Refuses, if set, keeps a record from being taken.
	Refuses func(Pick) bool

	// Inherits is set when the member has locks of an earlier session. They go to no one else.
	Inherits bool
}

// Take locks records for t, in order of offset. Their locks do not run until Start.
// If records are missing from the cache it takes fewer, and NextRead asks for them.
func (q *Queue) Take(t *Taker, now time.Duration) []Pick {
	q.readKeys()
	q.wake(now)
	if t.Reclaim {
		return q.takeTracked(t)
	}
	var picks []Pick
	if !q.retried {
		picks = q.takePersistent(t)
	}
	if len(picks) > 0 {
		t.Inherits = true // it is not known
	} else {
		picks = q.takeOthers(t, now)
	}
	if len(picks) == 0 {
		picks = q.takePersistent(t)
	}
	if len(picks) > 0 {
		q.retried = picks[0].before >= persistentAfter
	}
	return picks
}

// Retried reports whether the last record handed out had failed many times.
func (q *Queue) Retried() bool { return q.retried }

// persistentAfter is the number of deliveries after which a record takes turns with the others.
// It would otherwise come first for ever, if the deliveries have no limit.
const persistentAfter = 5

func (r *record) persistent() bool {
	return r.deliveries >= persistentAfter && r.kind == state.Available
}

// takePersistent takes the persistent records that have waited longest.
func (q *Queue) takePersistent(t *Taker) (picks []Pick) {
	if !q.persistent || t.Taken > 0 || t.Records == 0 {
		return nil
	}
	defer q.sweep()
	var due []*record
	q.persistent = false
	for i := range q.records {
		r := &q.records[i]
		q.persistent = q.persistent || r.deliveries >= persistentAfter
		if r.persistent() && !r.blocked && r.offset < q.keyedTo {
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
	if q.keyedTo != allKeyed {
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
	if q.keyedTo == allKeyed {
		return
	}
	defer q.sweep()
	for i := q.search(q.keyedTo); i < len(q.records); i++ {
		r := &q.records[i]
		q.keyedTo = r.offset
		if r.key != 0 || r.kind.Dead() && !q.rules.Strict {
			q.chain(r)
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
			r.until != Never && (!q.exhausted(r) || r.restored)
		t.Inherits = t.Inherits || inherited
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

// shrinkAfter is the number of failed deliveries from which a record's next one is small.
const shrinkAfter = 2

// maxDelivery returns how many records may be sent together with r, itself included. Late deliveries
// shrink, so that a record which fails its whole poll makes no dead letters of the others. They double
// again while such records are accepted, as after an outage. A last delivery is always alone.
func (q *Queue) maxDelivery(r *record) int {
	switch {
	case r.deliveries > 0 && q.rules.MaxDeliveries > 1 && r.deliveries >= q.rules.MaxDeliveries-1:
		return 1
	case r.deliveries < shrinkAfter:
		return math.MaxInt32
	}
	return max([...]int{64, 8, 1}[min(r.deliveries-shrinkAfter, 2)], q.recovered+1)
}

// offer adds r to picks if t takes it.
func (q *Queue) offer(t *Taker, r *record, p Pick, picks []Pick) []Pick {
	space := min(t.Records, q.maxDelivery(r)-t.Taken)
	size := int(p.Ref().End - p.Ref().Start)
	p.Inherited = r.kind == state.Locked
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
	if !p.Inherited || !q.exhausted(r) { // else the last delivery is repeated
		r.deliveries = min(r.deliveries, math.MaxInt16-1) + 1
	}
	p.Deliveries = r.deliveries
	r.kind, r.holder, r.until, r.stalled = state.Locked, t.Holder, Never, false
	q.changes++
	if picks == nil {
		picks = make([]Pick, 0, min(space, 512))
	}
	t.Records, t.Bytes, t.Taken = space-1, t.Bytes-size, t.Taken+1
	q.persistent = q.persistent || r.deliveries >= persistentAfter
	return append(picks, p)
}

// Full reports whether the window admits no more records. Each of its records may yet need a place among the parked keys.
func (q *Queue) Full() bool {
	if q.waiting >= q.rules.MaxRecords && mem.Mutant("waiting keys fill the window") {
		return true
	}
	return len(q.records) >= min(q.rules.MaxRecords, state.MaxExtendedParked-len(q.parked))
}

// scan admits records from the scan position until t is satisfied.
func (q *Queue) scan(t *Taker, picks []Pick, now time.Duration) []Pick {
	q.passGap()
	for t.Records > 0 && !q.Full() {
		b := q.cache.find(q.next)
		if b == nil {
			q.cache.want(ToScan, q.next)
			break
		}
		q.Reach(b.Era)
		q.growth.stopped = q.growth.holds(0, q.next)
		if q.growth.stopped {
			break
		}
		q.changes++
		i, _ := b.search(q.next)
		for ; i < len(b.Records) && t.Records > 0 && !q.Full(); i++ {
			ref := &b.Records[i]
			q.next = ref.Offset + 1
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

// admit appends a record to the window. The result is valid until the next change of that.
func (q *Queue) admit(ref *Ref, now time.Duration) *record {
	q.records = append(q.records, record{offset: ref.Offset, key: ref.Key, until: now})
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
			r.kind, r.until = state.Available, now
		}
	})
}

// Prospects estimates how many records could be handed out now, from a log that ends at end.
func (q *Queue) Prospects(end wire.Offset) int {
	n := len(q.ready) + int(max(min(end-q.next, wire.Offset(q.rules.MaxRecords-len(q.records))), 0))
	for i := range q.records {
		if r := &q.records[i]; r.kind == state.Available && !r.blocked {
			n++
		}
	}
	return n
}
