package queue

import (
	"slices"
	"sort"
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
	// A key with this fraction of the window is parked anyway.
	parkedShare = 4
)

// passParked reports whether the scan must leave a record to refill.
func (q *Queue) passParked(ref *Ref) bool {
	if q.parkedByKey[ref.Key] == nil && !q.growth.holds(ref.Key, ref.Offset) {
		return false
	}
	q.consider(q.addParked(ref.Key, ref.Offset))
	return true
}

// park forgets the records of stuck keys, and reports whether the window has space again. Keys that
// advance quickly are left alone: each parked key costs a search of its own. idle says that a member has no work.
func (q *Queue) park(idle bool, now time.Duration) bool {
	if q.chains == nil || now < q.parkAfter {
		return false
	}
	stuck := map[uint64]bool{}
	for i := range q.records {
		r := &q.records[i]
		if r.chained && (!r.blocked && q.isStuck(r, now) || r.blocked && idle && now-r.until >= slowAfter) {
			stuck[r.key] = true
		}
	}
	q.parkBlocked(func(key uint64) bool { return stuck[key] && q.mayPark(key) })
	if idle && q.Full() && q.rules.Extended && !mem.Mutant("failing keys keep the window") {
		q.parkFailing()
	}
	if q.Full() {
		q.parkAfter = now + parkPause
	}
	return !q.Full()
}

func (q *Queue) mayPark(key uint64) bool {
	return len(q.parked)-q.waiting < max(q.rules.MaxParked, q.rules.MaxRecords/parkedShare) || q.parkedByKey[key] != nil
}

// findable reports whether a search of the log could stand in for r. Before
// orderedFrom, later records of its key may be finished.
func (q *Queue) findable(r *record) bool {
	return r.chained && r.offset >= max(q.orderedFrom, q.logStart)
}

// parkBlocked parks the undelivered records that wait for earlier ones, in the keys that match.
func (q *Queue) parkBlocked(matches func(key uint64) bool) {
	for i := range q.records {
		if r := &q.records[i]; r.blocked && r.deliveries == 0 && q.findable(r) && matches(r.key) {
			q.addParked(r.key, r.offset)
			q.finish(r)
		}
	}
	q.sweep()
}

// parkFailing parks the keys whose only record in the window waits for a retry.
func (q *Queue) parkFailing() {
	for i := range q.records {
		r := &q.records[i]
		if (r.kind == state.BackingOff || r.persistent()) && q.findable(r) && q.chains[r.key] == 1 && q.mayPark(r.key) {
			p := q.addParked(r.key, r.offset)
			p.Deliveries, p.Due = r.deliveries, max(r.until-q.clockZero, 0).Milliseconds()+1
			q.sleep(p)
			q.finish(r)
		}
	}
	q.sweep()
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

func (q *Queue) dueAt(p *parkedKey) time.Duration {
	return q.clockZero + time.Duration(p.Due)*time.Millisecond
}

func (q *Queue) sleep(p *parkedKey) {
	at := sort.Search(len(q.sleeping), func(i int) bool { return q.sleeping[i].Due > p.Due })
	q.sleeping, p.asleep = slices.Insert(q.sleeping, at, p), true
	q.deadline = min(q.deadline, q.dueAt(p))
}

// sleeperDue reports whether a parked key's back-off has ended, and otherwise sets the deadline for that.
func (q *Queue) sleeperDue(now time.Duration) bool {
	if len(q.sleeping) == 0 {
		return false
	}
	due := q.dueAt(q.sleeping[0])
	if now < due {
		q.deadline = min(q.deadline, due)
	}
	return now >= due
}

// wake readies keys whose back-off has ended. It leaves half of the window to others.
func (q *Queue) wake(now time.Duration) {
	for n := max(q.rules.MaxRecords/2-len(q.records)-len(q.ready), 1); q.sleeperDue(now) && n > 0; n-- {
		p := q.sleeping[0]
		q.sleeping[0] = nil
		q.sleeping, p.asleep = q.sleeping[1:], false
		q.consider(p)
	}
}
