package queue

import (
	"math"
	"slices"
	"sort"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// Never is the end of a lock whose record has not been sent, and a deadline that is absent.
	Never    = time.Duration(math.MaxInt64)
	allKeyed = wire.Offset(math.MaxInt64)

	// lockSlack exceeds the time from storing a lock to sending its record, and any skew of cluster time.
	lockSlack = time.Minute
	// maxTimeSkew is how far the cluster times of two brokers can differ.
	maxTimeSkew = 2 * time.Second
)

// Rules are the group's settings.
type Rules struct {
	Lock          time.Duration
	MaxDeliveries int16
	MaxRecords    int // of the window; at most state.MaxRecords
	ByKey         bool
	DeadLetters   bool
	Backoff       []time.Duration // by delivery; the last repeats
}

// A record is an unfinished one in the window.
type record struct {
	offset     wire.Offset
	key        uint64        // valid below Queue.keyedTo
	holder     state.Holder  // if Locked
	until      time.Duration // end of the lock or the back-off
	deliveries int16
	kind       state.Kind
	blocked    bool // an earlier record of its key is live
	unanswered bool // its last delivery ended without an acknowledgement
	restored   bool // its lock is from a predecessor, which may never have sent it
	stalled    bool // it waits for a record of another queue, or its lock has been renewed
	finished   bool // the next sweep removes it
}

// Counts are the events since they were last taken.
type Counts struct{ Accepted, Released, Rejected, Renewed, TimedOut, Skipped int64 }

// A Queue is a share group's progress in one partition. It is not safe for concurrent use.
type Queue struct {
	Counts Counts

	rules    Rules
	records  []record    // ascending
	next     wire.Offset // the scan position
	logStart wire.Offset
	changes  uint64
	deadline time.Duration // no lock or back-off ends earlier
	dead     int           // records that wait for their dead letters
	unswept  bool          // some records are finished
	cache    cache

	// Order by key.
	orderedFrom wire.Offset      // see state.State
	keyedTo     wire.Offset      // the keys of records from here on have yet to be read
	chains      map[uint64]int32 // live records by key; nil without order
	freed       map[uint64]bool  // keys whose next record the next sweep unblocks
	parking
}

// Restore continues from a stored state. Its locks run anew, since a member may have just got them.
func Restore(s state.State, rules Rules, now mem.Now) *Queue {
	q := &Queue{next: s.Next, deadline: Never, orderedFrom: -1, keyedTo: allKeyed, freed: map[uint64]bool{}}
	q.parkedByKey = map[uint64]*parkedKey{}
	age := time.Duration(min(max(now.Age(s.SavedAt), 0), math.MaxInt32)) * time.Millisecond
	lock := max(rules.Lock, time.Duration(s.LockMillis)*time.Millisecond)
	for i, run := range s.Runs {
		r := record{deliveries: run.Deliveries, kind: run.Kind, holder: run.Holder, restored: true}
		r.unanswered = r.kind == state.Available && r.deliveries > 0 // it may have been released, which is not stored
		switch {
		case i == 0 && mem.Mutant("share record skipped at load"):
			continue
		case r.kind == state.Locked && mem.Mutant("share lock dropped at load"),
			r.kind == state.BackingOff && mem.Mutant("share back-off dropped at load"):
			r.kind = state.Available
		case r.kind == state.Locked && age > lock+lockSlack:
			q.wait(&r, now.Mono)
		case r.kind == state.Locked:
			q.wait(&r, now.Mono+lock)
		case r.kind == state.BackingOff:
			q.wait(&r, now.Mono+time.Duration(run.WaitMillis)*time.Millisecond-max(age-maxTimeSkew, 0))
		case r.kind.Dead():
			q.dead += int(run.Length)
		}
		for n := range wire.Offset(run.Length) {
			r.offset = run.First + n
			q.records = append(q.records, r)
		}
	}
	for _, p := range s.Parked {
		q.addParked(p.Key, p.From, p.Records)
	}
	q.SetRules(rules)
	if rules.ByKey && s.OrderedFrom >= 0 {
		q.orderedFrom = s.OrderedFrom
	}
	if mem.Mutant("share key order ignored at load") {
		q.keyedTo = allKeyed
	}
	return q
}

// SetRules applies changed settings.
func (q *Queue) SetRules(rules Rules) {
	switch {
	case rules.ByKey == q.rules.ByKey:
	case rules.ByKey:
		q.chains, q.orderedFrom, q.keyedTo = map[uint64]int32{}, q.next, 0
	default:
		q.chains, q.orderedFrom, q.keyedTo = nil, -1, allKeyed
		for i := range q.records {
			q.records[i].blocked = false
		}
	}
	q.rules = rules
	for i := 0; !rules.DeadLetters && q.dead > 0; i++ {
		if r := &q.records[i]; r.kind.Dead() {
			q.finish(r)
		}
	}
	q.sweep()
}

// Snapshot returns the state to store.
func (q *Queue) Snapshot(now mem.Now) state.State {
	s := state.State{Next: q.next, OrderedFrom: q.orderedFrom, SavedAt: now.Wall}
	for i := range q.records {
		r := &q.records[i]
		if r.kind == state.Locked {
			s.LockMillis = max(s.LockMillis, q.rules.Lock.Milliseconds())
			if r.until != Never {
				s.LockMillis = max(s.LockMillis, (r.until - now.Mono).Milliseconds())
			}
		}
		if i > 0 && r.continues(&q.records[i-1]) {
			s.Runs[len(s.Runs)-1].Length++
			continue
		}
		run := state.Run{First: r.offset, Length: 1, Deliveries: r.deliveries, Kind: r.kind}
		switch r.kind {
		case state.Locked:
			run.Holder = r.holder
		case state.BackingOff:
			run.WaitMillis = max(r.until-now.Mono, 0).Milliseconds() + 1
		}
		s.Runs = append(s.Runs, run)
	}
	for _, p := range q.parked {
		s.Parked = append(s.Parked, state.ParkedKey{Key: p.key, From: p.from, Records: max(p.records, 0)})
	}
	return s
}

func (r *record) continues(before *record) bool {
	return r.offset == before.offset+1 && r.kind == before.kind && r.deliveries == before.deliveries &&
		(r.kind != state.Locked || r.holder == before.holder) && (r.kind != state.BackingOff || r.until == before.until)
}

// Changes returns a number that rises whenever there is a new state to store.
func (q *Queue) Changes() uint64 { return q.changes }

// Touch counts a change.
func (q *Queue) Touch() { q.changes++ }

// Succeed counts a change after those of a queue that q replaces.
func (q *Queue) Succeed(changes uint64) { q.changes += changes + 1 }

// Next returns the first offset that has not been scanned.
func (q *Queue) Next() wire.Offset { return q.next }

// Len returns the number of tracked records, and Parked that of parked keys.
func (q *Queue) Len() int    { return len(q.records) }
func (q *Queue) Parked() int { return len(q.parked) }

// Dead returns the number of records that wait for their dead letters.
func (q *Queue) Dead() int { return q.dead }

// Deadline returns when Expire is due, or Never.
func (q *Queue) Deadline() time.Duration { return q.deadline }

// Holds reports whether a holder that matches has a lock.
func (q *Queue) Holds(matches func(state.Holder) bool) bool {
	return slices.ContainsFunc(q.records, func(r record) bool { return r.kind == state.Locked && matches(r.holder) })
}

// HoldsAt reports whether h has the lock of one record.
func (q *Queue) HoldsAt(h state.Holder, offset wire.Offset) bool { return q.held(h, offset) != nil }

// MayHaveKey reports whether a live record has the key, or one has a key that is not known yet.
// It is false without order by key.
func (q *Queue) MayHaveKey(key uint64) bool {
	return q.chains[key] > 0 || key != 0 && q.keyedTo != allKeyed
}

// LockedKeys returns the keys of the locked records, or false while some are unknown.
func (q *Queue) LockedKeys() (map[uint64]bool, bool) {
	q.readKeys()
	keys := map[uint64]bool{}
	for i := range q.records {
		switch r := &q.records[i]; {
		case r.kind != state.Locked:
		case r.offset >= q.keyedTo:
			return nil, false
		case r.key != 0:
			keys[r.key] = true
		}
	}
	return keys, true
}

// search returns the index of the first record at or after an offset.
func (q *Queue) search(offset wire.Offset) int {
	return sort.Search(len(q.records), func(i int) bool { return q.records[i].offset >= offset })
}

func (q *Queue) held(h state.Holder, offset wire.Offset) *record {
	if i := q.search(offset); i < len(q.records) {
		if r := &q.records[i]; r.offset == offset && r.kind == state.Locked && r.holder == h {
			return r
		}
	}
	return nil
}

func (q *Queue) wait(r *record, until time.Duration) {
	r.until, q.deadline = until, min(q.deadline, until)
}

// chain puts r behind the live records of its key.
func (q *Queue) chain(r *record) {
	if q.chains != nil && r.key != 0 {
		q.chains[r.key]++
		r.blocked = q.chains[r.key] > 1
	}
}

// unchain undoes chain.
func (q *Queue) unchain(r *record) {
	if q.chains == nil || r.key == 0 || r.offset >= q.keyedTo {
		return
	}
	n := q.chains[r.key] - 1
	if n <= 0 {
		delete(q.chains, r.key)
		return
	}
	q.chains[r.key] = n
	if !r.blocked {
		q.freed[r.key] = true
	}
}

func (q *Queue) finish(r *record) {
	if r.kind.Dead() {
		q.dead--
	} else {
		q.unchain(r)
	}
	r.finished, r.kind, q.unswept = true, state.Available, true
	q.changes++
}

// sweep removes the finished records, and unblocks those that were next in their keys.
func (q *Queue) sweep() {
	if !q.unswept && len(q.freed) == 0 {
		return
	}
	kept := q.records[:0]
	for i := range q.records {
		r := &q.records[i]
		if r.finished {
			continue
		}
		if r.blocked && len(q.freed) > 0 && !r.kind.Dead() && q.freed[r.key] {
			r.blocked = false
			delete(q.freed, r.key)
		}
		kept = append(kept, *r)
	}
	q.records, q.unswept = kept, false
	clear(q.freed)
}

// DropBelow gives up the records that the log no longer has. Locked ones stay until they are
// acknowledged, and dead ones until they have letters.
func (q *Queue) DropBelow(logStart wire.Offset) {
	if logStart <= q.logStart {
		return
	}
	q.logStart = logStart
	for i := 0; i < len(q.records) && q.records[i].offset < logStart; i++ {
		if r := &q.records[i]; r.kind != state.Locked && !r.kind.Dead() {
			q.skip(r)
		}
	}
	q.sweep()
	if q.next < logStart {
		q.Counts.Skipped += int64(logStart - q.next)
		q.next = logStart
		q.changes++
	}
	for _, p := range q.parked {
		if p.from < logStart {
			p.from = logStart
			q.Counts.Skipped++ // how many is not known
			q.changes++
		}
	}
	q.unparkCaughtUp()
}

// skip finishes a record that has left the log.
func (q *Queue) skip(r *record) {
	if r.offset < q.logStart {
		q.Counts.Skipped++
	}
	q.finish(r)
}
