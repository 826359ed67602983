package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// stuckAfter is how long a member may hold a record before its key counts as stuck.
	stuckAfter = time.Second
	// parkPause spaces the searches for stuck keys while they find none.
	parkPause = 50 * time.Millisecond

	// These are fractions of the window.
	parkedShare = 4  // parked keys; and the records of one key from which it is parked anyway
	refillShare = 32 // records that a parked key gets at a time
)

// A parkedKey is a state.ParkedKey.
type parkedKey struct {
	key     uint64
	from    wire.Offset
	records int64
	filling bool // within refillFrom
}

type parking struct {
	parked      []*parkedKey
	parkedByKey map[uint64]*parkedKey
	parkAfter   time.Duration
}

// addParked parks a key, or moves it back to an earlier offset.
func (q *Queue) addParked(key uint64, from wire.Offset, records int64) {
	p := q.parkedByKey[key]
	if p == nil {
		p = &parkedKey{key: key, from: from}
		q.parked, q.parkedByKey[key] = append(q.parked, p), p
	}
	p.from, p.records = min(p.from, from), p.records+records
}

// passParked reports whether the scan must leave a record of this key to refill.
func (q *Queue) passParked(key uint64) bool {
	if len(q.parked) == 0 {
		return false
	}
	p := q.parkedByKey[key]
	if p != nil {
		p.records++
	}
	return p != nil
}

// park forgets the blocked records of stuck keys, and reports whether the window has space again.
// Keys that advance are left alone: each parked key costs a scan of its own.
func (q *Queue) park(now time.Duration) bool {
	if q.chains == nil || now < q.parkAfter {
		return false
	}
	stuck, slots := map[uint64]bool{}, q.rules.MaxRecords/parkedShare-len(q.parked)
	for i := range q.records {
		switch r := &q.records[i]; {
		case r.key == 0 || r.kind.Dead():
		case !r.blocked && q.isStuck(r, now):
			known := q.parkedByKey[r.key] != nil
			stuck[r.key] = known || slots > 0
			if !known {
				slots--
			}
		case r.blocked && stuck[r.key] && r.offset >= q.orderedFrom: // before that, later ones may be finished
			q.addParked(r.key, r.offset, 1)
			q.finish(r)
		}
	}
	if q.sweep(); q.Full() {
		q.parkAfter = now + parkPause
	}
	return !q.Full()
}

// isStuck takes the first live record of a key.
func (q *Queue) isStuck(r *record, now time.Duration) bool {
	switch waiting := int(q.chains[r.key]) - 1; {
	case waiting == 0:
		return false
	case waiting >= q.rules.MaxRecords/parkedShare || r.stalled:
		return true
	case r.kind == state.Locked:
		return r.deliveries > 1 || r.until != Never && now >= r.until-q.rules.Lock+stuckAfter
	}
	return r.deliveries > 0
}

// refill admits the next records of the parked keys that have no live ones.
func (q *Queue) refill() {
	for len(q.parked) > 0 && len(q.records) < q.rules.MaxRecords {
		var b *Batch
		for _, p := range q.parked {
			if q.chains[p.key] == 0 && b == nil {
				b = q.cache.find(p.from)
			}
		}
		if b == nil {
			break
		}
		q.refillFrom(b)
	}
	for _, p := range q.parked {
		if q.chains[p.key] == 0 && len(q.records) < q.rules.MaxRecords {
			q.cache.want(ToRefill, p.from)
		}
	}
}

// refillFrom serves all keys that wait within b in one pass.
func (q *Queue) refillFrom(b *Batch) {
	from, end := b.Next, min(b.Next, q.next)
	for _, p := range q.parked {
		if p.filling = q.chains[p.key] == 0 && b.First <= p.from && p.from < b.Next; p.filling {
			from = min(from, p.from)
		}
	}
	tracked := len(q.records)
	for i, _ := b.search(from); i < len(b.Records) && b.Records[i].Offset < end; i++ {
		ref := &b.Records[i]
		switch p := q.parkedByKey[ref.Key]; {
		case p == nil || !p.filling || ref.Offset < p.from:
		case len(q.records) >= q.rules.MaxRecords || int(q.chains[p.key]) > q.rules.MaxRecords/refillShare:
			p.filling, p.from = false, ref.Offset
		case ref.Offset == p.from && mem.Mutant("parked record skipped"):
		default:
			q.admit(ref)
			p.records--
		}
	}
	for _, p := range q.parked {
		if p.filling {
			p.filling, p.from = false, end
		}
	}
	if len(q.records) > tracked {
		slices.SortFunc(q.records, func(a, b record) int { return cmp.Compare(a.offset, b.offset) })
	}
	q.changes++
	q.unparkCaughtUp()
}

func (q *Queue) unparkCaughtUp() {
	q.parked = slices.DeleteFunc(q.parked, func(p *parkedKey) bool {
		if p.from >= q.next {
			delete(q.parkedByKey, p.key)
		}
		return p.from >= q.next
	})
}
