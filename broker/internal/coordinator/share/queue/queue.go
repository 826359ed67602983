package queue

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Never is the end of a lock whose record has not been sent, and a deadline that is absent.
const Never = time.Duration(math.MaxInt64)

// Rules are the group's settings.
type Rules struct {
	Lock          time.Duration
	MaxDeliveries int16 // 0: no limit
	Notices       bool  // unfinished records that were deleted leave a notice, as they always do with Strict
	NoticeGaps    bool  // so do those that the scan had not reached
	MaxRecords    int   // of the window; at most state.MaxRecords
	MaxParked     int   // keys, apart from waiting ones; at least a quarter of the window
	ByKey         bool
	Strict        bool // needs ByKey and DeadLetters
	DeadLetters   bool
	Backoff       []time.Duration           // by delivery; the last repeats
	Filter        *recordfilter.QueueFilter // by which the owner has marked the cache's batches; see Filter
}

func (rules *Rules) notices() bool { return rules.Strict || rules.Notices }

// exhausted reports whether a record has had its last delivery.
func (rules *Rules) exhausted(r *record) bool {
	return rules.MaxDeliveries > 0 && r.deliveries >= rules.MaxDeliveries
}

// Counts are the events since they were last taken.
type Counts struct{ Accepted, Released, Rejected, Renewed, TimedOut, Skipped, Filtered int64 }

// A Queue is a share group's progress in one partition. Its methods are the changes that concern
// several of its parts. It is not safe for concurrent use, and must not be copied.
type Queue struct {
	Counts Counts
	// Late lists the holders whose locks have run out. The owner empties it.
	Late []state.Holder

	Cache  Cache
	Waits  Waits
	Growth Growth

	rules    Rules
	next     wire.Offset // the scan position
	logStart wire.Offset
	changes  uint64
	window   window
	order    keyOrder
	parked   parking
	retries  retryPolicy
	runs     []state.Run // memory that head reuses
}

// newQueue returns a queue without rules, whose scan begins at next.
func newQueue(next wire.Offset) *Queue {
	q := &Queue{next: next, order: noOrder(), retries: retryPolicy{mayHavePersistent: true}}
	q.window = window{deadline: Never, reasons: map[wire.Offset]string{}}
	q.parked = parking{order: &q.order, growth: &q.Growth, deadline: Never, table: table{byKey: map[uint64]*parkedKey{}, uncountedBelow: next}}
	q.Waits = Waits{order: &q.order, parked: &q.parked}
	return q
}

// SetRules applies changed settings.
func (q *Queue) SetRules(rules Rules) {
	if !rules.Strict {
		q.relax()
	}
	if !rules.notices() || !rules.ByKey {
		for _, p := range q.parked.lost {
			q.passDeleted(p)
		}
		q.parked.lost = nil
	}
	switch {
	case rules.ByKey == q.rules.ByKey:
	case rules.ByKey:
		q.order.enable(q.next)
	default:
		q.order.disable(q.window.records)
	}
	if rules.Filter != q.rules.Filter {
		q.Cache.Clear()
	}
	q.rules = rules
	for i := 0; !rules.DeadLetters && q.window.dead > 0; i++ {
		if r := &q.window.records[i]; r.kind.Dead() {
			q.finish(r)
		}
	}
	q.sweep()
	q.parked.considerAll()
}

// Changes returns a number that rises whenever there is a new state to store.
func (q *Queue) Changes() uint64 { return q.changes }

// Touch counts a change.
func (q *Queue) Touch() { q.changes++ }

// Succeed counts a change after the changes of a queue that q replaces.
func (q *Queue) Succeed(changes uint64) { q.changes += changes + 1 }

// Next returns the first offset that has not been scanned.
func (q *Queue) Next() wire.Offset { return q.next }

// Len returns the number of tracked records.
func (q *Queue) Len() int { return q.window.len() }

// Parked returns the number of parked keys.
func (q *Queue) Parked() int { return len(q.parked.keys) }

// Dead returns the number of dead letters that have yet to be written.
func (q *Queue) Dead() int { return q.window.dead + len(q.parked.lost) }

// Deadline returns when Expire is due, or Never.
func (q *Queue) Deadline() time.Duration { return min(q.window.deadline, q.parked.deadline) }

// Full reports whether the window admits no more records. Each of its records may yet need a place among the parked keys.
func (q *Queue) Full() bool {
	if q.Waits.Len() >= q.rules.MaxRecords && mem.Mutant("waiting keys fill the window") {
		return true
	}
	return q.Len() >= min(q.rules.MaxRecords, state.MaxExtendedParked-q.Parked())
}

// HasLocks reports whether any record is locked.
func (q *Queue) HasLocks() bool {
	return q.window.contains(func(r *record) bool { return r.kind == state.Locked })
}

// Holds reports whether h has a lock.
func (q *Queue) Holds(h state.Holder) bool {
	return q.window.contains(func(r *record) bool { return r.heldBy(h) })
}

// Inherits reports whether another session of h's member has a lock.
func (q *Queue) Inherits(h state.Holder) bool {
	return q.window.contains(func(r *record) bool { return r.kind == state.Locked && r.holder.Member == h.Member && r.holder != h })
}

// HoldsAt reports whether h has the lock of one record.
func (q *Queue) HoldsAt(h state.Holder, offset wire.Offset) bool {
	r := q.window.at(offset)
	return r != nil && r.heldBy(h)
}

// Awaits reports whether records wait for an acknowledgement of h.
func (q *Queue) Awaits(h state.Holder) bool {
	full := q.Full()
	contended := q.order.enabled() && (q.order.contended() || q.Parked() > 0)
	return (full || contended) && q.window.contains(func(r *record) bool {
		return r.heldBy(h) && (full || q.order.length(r.key) > 1 || q.parked.has(r.key))
	})
}

// MayHaveKey reports whether a live record has the key, or a record has a key that is not known yet.
// It is false without order by key.
func (q *Queue) MayHaveKey(key uint64) bool {
	return q.order.length(key) > 0 || q.order.enabled() && q.parked.has(key) || key != 0 && !q.order.complete()
}

// LockedKeys returns the keys of the locked records, or false while some are unknown.
func (q *Queue) LockedKeys() (map[uint64]bool, bool) {
	q.readKeys()
	keys := map[uint64]bool{}
	for i := range q.window.records {
		switch r := &q.window.records[i]; {
		case r.kind != state.Locked:
		case !q.order.covers(r.offset):
			return nil, false
		case r.key != 0:
			keys[r.key] = true
		}
	}
	return keys, true
}

// admit adds a record of the log to the end of the window.
func (q *Queue) admit(ref *Ref, now time.Duration) *record {
	r := q.window.add(record{offset: ref.Offset, key: ref.Key, until: now})
	q.order.chain(r)
	return r
}

// unchain takes r out of its key's chain. If the chain is empty then, the key's parked records may follow.
func (q *Queue) unchain(r *record) {
	if q.order.unchain(r) {
		q.parked.consider(q.parked.byKey[r.key])
	}
}

// finish ends the tracking of a record. A sweep must follow.
func (q *Queue) finish(r *record) {
	q.unchain(r)
	q.window.markFinished(r)
	q.changes++
}

// sweep removes the finished records, and unblocks the records that waited for them.
func (q *Queue) sweep() {
	q.window.sweep()
	q.order.unblock(q.window.records, &q.Waits)
}

// DropBelow gives up the records that the log no longer has. Locked records stay until they are
// acknowledged, and dead records until they have letters.
func (q *Queue) DropBelow(logStart wire.Offset) {
	if logStart <= q.logStart {
		q.passGap()
		return
	}
	q.logStart = logStart
	for i := range q.window.search(logStart) {
		if r := &q.window.records[i]; r.kind != state.Locked && !r.kind.Dead() {
			q.skip(r)
		}
	}
	q.sweep()
	q.passGap()
	for _, p := range slices.Clone(q.parked.keys) {
		if p.Empty() || p.lost || p.From >= logStart {
			continue
		}
		deleted := p.searched < logStart
		if deleted {
			q.Counts.Skipped++ // how many is not known
		}
		if deleted && q.rules.notices() && !p.Noticed {
			q.parked.markLost(p)
		} else {
			q.passDeleted(p)
		}
	}
}

// passDeleted moves a parked key on to the start of the log.
func (q *Queue) passDeleted(p *parkedKey) {
	p.lost = false
	q.parked.advance(p, q.logStart)
	q.parked.consider(p)
	q.changes++
}

// passGap moves the scan to the start of the log, if unread records were deleted. A notice of the gap needs space
// in the window. The notice blocks no key, since the keys of the deleted records are unknown.
func (q *Queue) passGap() {
	if q.next >= q.logStart || q.rules.NoticeGaps && q.Full() {
		return
	}
	if q.rules.NoticeGaps {
		q.kill(q.window.add(record{offset: q.next}), state.Deleted)
		reason := fmt.Sprintf("so were any unread records up to offset %d", q.logStart-1)
		if q.rules.Strict {
			reason += ", whose keys go on"
		}
		q.window.reasons[q.next] = reason
	}
	q.Counts.Skipped += int64(q.logStart - q.next)
	q.next = q.logStart
	q.changes++
}

// skip gives up a record that has left the log. If the rules say so it leaves a notice, unless compaction removed the record.
func (q *Queue) skip(r *record) {
	if r.offset < q.logStart {
		q.Counts.Skipped++
	}
	if r.offset < q.logStart && q.rules.notices() {
		q.kill(r, state.Deleted)
	} else {
		q.finish(r)
	}
}
