package queue

import (
	"errors"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// The types of acknowledgements, as in Kafka.
const (
	Gap int8 = iota // the member found no record at the offset
	Accept
	Release
	Reject
	Renew
	GiveBack // not in Kafka: the delivery does not count
)

// An Ack settles the records from First to Last, inclusive, with one type for all or one for each.
type Ack struct {
	First, Last wire.Offset
	Types       []int8
	Reason      string // for their dead letters; at most state.MaxReasonBytes
}

// TypeAt returns the type for one of its offsets.
func (a Ack) TypeAt(offset wire.Offset) int8 {
	if len(a.Types) == 1 {
		return a.Types[0]
	}
	return a.Types[offset-a.First]
}

// ErrNotHeld refuses the acknowledgement of a record that the session does not hold.
var ErrNotHeld = errors.New("the member's session does not hold the record; its lock may have run out")

// Check returns ErrNotHeld unless h holds all records of acks, which do not overlap.
func (q *Queue) Check(h state.Holder, acks []Ack) error {
	for _, a := range acks {
		records := q.window.span(a.First, a.Last)
		if records == nil {
			return ErrNotHeld
		}
		for i := range records {
			if r := &records[i]; !r.heldBy(h) || r.until == Never {
				return ErrNotHeld
			}
		}
	}
	return nil
}

// Held returns the parts of acks that would pass Check.
func (q *Queue) Held(h state.Holder, acks []Ack) (held []Ack) {
	for _, a := range acks {
		for i := q.window.search(a.First); i < q.Len() && q.window.records[i].offset <= a.Last; i++ {
			if r := &q.window.records[i]; r.heldBy(h) && r.until != Never {
				held = append(held, Ack{First: r.offset, Last: r.offset, Types: []int8{a.TypeAt(r.offset)}, Reason: a.Reason})
			}
		}
	}
	return held
}

// Apply settles records that have passed Check. It returns the longest time that any of them had been locked.
func (q *Queue) Apply(acks []Ack, now time.Duration) (used time.Duration) {
	records := 0
	for _, a := range acks {
		records += int(a.Last-a.First) + 1
	}
	q.order.chains.preload(records)
	for _, a := range acks {
		records := q.window.span(a.First, a.Last)
		for i := range records {
			r := &records[i]
			used = max(used, now+q.rules.Lock-r.until)
			q.settle(r, a.TypeAt(r.offset), now)
			q.window.noteReason(r, a.Reason)
		}
	}
	q.changes++ // even a renewal, which only the current leader may confirm
	q.sweep()
	return used
}

func (q *Queue) settle(r *record, ackType int8, now time.Duration) {
	switch ackType {
	case Accept:
		q.Counts.Accepted++
		q.retries.noteAccepted(r)
		q.finish(r)
	case Reject:
		q.Counts.Rejected++
		q.kill(r, state.Rejected)
	case GiveBack:
		r.kind, r.until, r.deliveries = state.Available, now, r.deliveries-1
	case Renew:
		q.Counts.Renewed++
		r.stalled = true
		q.window.wait(r, now+q.rules.Lock)
	default: // also Gap, since only records are handed out
		q.Counts.Released++
		q.unlock(r, state.ReleasedLast, now)
		if n := len(q.rules.Backoff); n > 0 && r.kind == state.Available && !r.finished {
			if pause := q.rules.Backoff[min(max(int(r.deliveries), 1), n)-1]; pause > 0 {
				r.kind = state.BackingOff
				q.window.wait(r, now+pause)
			}
		}
	}
}

// unlock ends a delivery. After the last one the record becomes dead, of the given kind.
func (q *Queue) unlock(r *record, last state.Kind, now time.Duration) {
	r.kind, r.until = state.Available, now
	q.changes++
	q.retries.noteFailed(r)
	if q.rules.exhausted(r) {
		q.kill(r, last)
	}
}

// kill leaves a record to become a dead letter. With strict order it blocks its key until then.
func (q *Queue) kill(r *record, kind state.Kind) {
	if !q.rules.DeadLetters {
		q.finish(r)
		return
	}
	if !q.rules.Strict {
		q.unchain(r)
		r.key = 0
	}
	q.window.markDead(r, kind)
	q.changes++
}

// Unlock ends the deliveries to the holders that match, which are gone.
func (q *Queue) Unlock(matches func(state.Holder) bool, now time.Duration) {
	for i := range q.window.records {
		if r := &q.window.records[i]; r.kind == state.Locked && matches(r.holder) {
			q.unlock(r, state.ExpiredLast, now)
		}
	}
	q.sweep()
}

// Expire ends the locks and back-offs that have run out, and reports whether there were any.
func (q *Queue) Expire(now time.Duration) (ended bool) {
	if now < q.Deadline() {
		return false
	}
	q.window.deadline, q.parked.deadline = Never, Never
	ended = q.parked.sleeperDue(now)
	for i := range q.window.records {
		switch r := &q.window.records[i]; {
		case r.kind != state.Locked && r.kind != state.BackingOff:
		case now < r.until:
			q.window.wait(r, r.until)
		case r.kind == state.Locked:
			q.Counts.TimedOut++
			if n := len(q.Late); n == 0 || q.Late[n-1] != r.holder {
				q.Late = append(q.Late, r.holder)
			}
			q.unlock(r, state.ExpiredLast, now)
			ended = true
		default:
			r.kind, ended = state.Available, true
		}
	}
	q.sweep()
	return ended
}
