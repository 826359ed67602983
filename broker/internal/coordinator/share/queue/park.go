package queue

import (
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
)

const (
	// stuckAfter is how long a member may hold a record before its key counts as stuck.
	stuckAfter = time.Second
	// slowAfter is how long a blocked record may keep its place in the window from an idle member.
	slowAfter = 200 * time.Millisecond
	// parkPause spaces the searches for stuck keys while they find none.
	parkPause = 50 * time.Millisecond
	// A key whose blocked records take 1/parkedShare of the window is parked at once.
	parkedShare = 4
)

// passParked reports whether the scan must leave a record to refill.
func (q *Queue) passParked(ref *Ref) bool {
	if !q.parked.has(ref.Key) && !q.Growth.holds(ref.Key, ref.Offset) {
		return false
	}
	q.parked.consider(q.parked.add(ref.Key, ref.Offset))
	return true
}

// park forgets the records of stuck keys, and reports whether the window has space again. Keys that
// advance quickly are left alone: each parked key costs a search of its own. idle says that a member has no work.
func (q *Queue) park(idle bool, now time.Duration) bool {
	if !q.order.enabled() || now < q.parked.searchAfter {
		return false
	}
	stuck := map[uint64]bool{}
	for i := range q.window.records {
		r := &q.window.records[i]
		if r.chained && (!r.blocked && q.isStuck(r, now) || r.blocked && idle && now-r.until >= slowAfter) {
			stuck[r.key] = true
		}
	}
	q.parkBlocked(func(key uint64) bool { return stuck[key] && q.mayPark(key) })
	if idle && q.Full() && !mem.Mutant("failing keys keep the window") {
		q.parkFailing()
	}
	if q.Full() {
		q.parked.searchAfter = now + parkPause
	}
	return !q.Full()
}

func (q *Queue) mayPark(key uint64) bool {
	return q.Parked()-q.Waits.Len() < max(q.rules.MaxParked, q.rules.MaxRecords/parkedShare) || q.parked.has(key)
}

// findable reports whether a later search of the log would find r again, and only unfinished records after it.
// Records from before the queue kept order may be followed by finished records of their key.
func (q *Queue) findable(r *record) bool {
	return r.chained && r.offset >= max(q.order.from, q.logStart)
}

// parkBlocked parks the undelivered records that wait for earlier ones, in the keys that match.
func (q *Queue) parkBlocked(matches func(key uint64) bool) {
	for i := range q.window.records {
		if r := &q.window.records[i]; r.blocked && r.deliveries == 0 && q.findable(r) && matches(r.key) {
			q.parked.add(r.key, r.offset)
			q.finish(r)
		}
	}
	q.sweep()
}

// parkFailing parks the keys whose only record in the window waits for a retry.
func (q *Queue) parkFailing() {
	for i := range q.window.records {
		r := &q.window.records[i]
		if (r.kind == state.BackingOff || r.persistent()) && q.findable(r) && q.order.length(r.key) == 1 && q.mayPark(r.key) {
			p := q.parked.add(r.key, r.offset)
			p.Deliveries, p.Due = r.deliveries, max(r.until-q.parked.clockZero, 0).Milliseconds()+1
			q.parked.sleep(p)
			q.finish(r)
		}
	}
	q.sweep()
}

// isStuck reports whether r, the first link of its key's chain, has held up the other links for too long.
func (q *Queue) isStuck(r *record, now time.Duration) bool {
	switch waiting := q.order.length(r.key) - 1; {
	case waiting == 0:
		return false
	case waiting >= q.rules.MaxRecords/parkedShare || r.stalled:
		return true
	case r.kind == state.Locked:
		return r.deliveries > 1 || r.until != Never && now >= r.until-q.rules.Lock+stuckAfter
	}
	return r.deliveries > 0
}
