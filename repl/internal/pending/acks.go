package pending

import (
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

var errAckTimeout = &wire.Error{Code: wire.CodeTimeout, Message: "the write is in the log, but its acknowledgement timed out"}

// An Ack is an appended write that awaits its acknowledgement.
type Ack struct {
	End      wire.Offset                   // the log end after the write
	Written  int64                         // the bytes appended to the log by then
	All      bool                          // the high watermark must reach End too
	At       storage.Appended              // passed to Done
	Done     func(storage.Appended, error) // nil after a timeout
	Deadline time.Duration                 // when it fails with TIMEOUT; 0: never
	Since    time.Duration                 // when it was appended; 0: its wait is not sampled
	Times    *Times                        // nil: not traced
}

// Times has the fields of repl.WriteTimes. Acks sets Flushed and Replicated.
type Times struct{ Taken, Appended, Flushed, Replicated time.Duration }

// Durability says whether the local disk allows an acknowledgement; see flush.State.
type Durability interface {
	MayAck(end wire.Offset, written int64, now mem.Now) bool
}

// Acks is a queue of waiting writes. They fall due in order, so a ring is enough,
// without a search or a timer for each.
//
// A duplicate waits behind everything appended before it arrived, even if its
// original is older. That keeps the order, and keeps a retry from succeeding
// before the original could.
type Acks struct {
	// AwaitCommit holds every write as if it had All, including those already queued.
	AwaitCommit bool

	ring     mem.Ring[Ack] // ascending by End and Written
	traced   []Ack         // copies of those with Times
	deadline time.Duration // at most the earliest Deadline; 0: there is none
	waits    *mem.Latency  // of sampled writes that had to wait; may be nil
}

// NewAcks returns a queue for limit writes that records their waits, unless waits is nil.
func NewAcks(limit int, waits *mem.Latency) Acks {
	return Acks{ring: *mem.NewRing[Ack](limit), waits: waits}
}

// Len returns the number of queued writes, including those that timed out.
func (q *Acks) Len() int { return q.ring.Len() }

// Cap returns the limit on Len.
func (q *Acks) Cap() int { return q.ring.Cap() }

// Deadline returns when Expire must be called next, or 0.
func (q *Acks) Deadline() time.Duration { return q.deadline }

// NeedsFlush reports whether a write waits for this node's disk.
func (q *Acks) NeedsFlush(d Durability, now mem.Now) bool {
	return q.Len() > 0 && !d.MayAck(q.ring.Back().End, q.ring.Back().Written, now)
}

// Push queues a. The caller must have checked the capacity before appending.
func (q *Acks) Push(a Ack) {
	if back := q.ring.Back(); back != nil {
		a.End = max(a.End, back.End)
		a.Written = max(a.Written, back.Written)
	}
	if !q.ring.Push(a) {
		panic("BUG: a write was appended with no room for its ack")
	}
	if a.Times != nil {
		q.traced = append(q.traced, a)
	}
	if a.Deadline > 0 && (q.deadline == 0 || a.Deadline < q.deadline) {
		q.deadline = a.Deadline
	}
}

// Complete acknowledges, in order, the writes that the disk and the high watermark allow.
func (q *Acks) Complete(d Durability, highWatermark wire.Offset, now mem.Now) {
	if len(q.traced) > 0 {
		q.stampTraced(d, highWatermark, now)
	}
	for a := q.ring.Front(); a != nil; a = q.ring.Front() {
		if (a.All || q.AwaitCommit) && a.End > highWatermark || !d.MayAck(a.End, a.Written, now) {
			return
		}
		due, _ := q.ring.Pop()
		if q.waits != nil && due.Since > 0 && now.Mono > due.Since {
			q.waits.Record(now.Mono - due.Since)
		}
		if due.Done != nil {
			due.Done(due.At, nil)
		}
	}
	q.deadline = 0
}

// stampTraced notes the stages that traced writes have passed, and forgets those that are due.
func (q *Acks) stampTraced(d Durability, highWatermark wire.Offset, now mem.Now) {
	q.traced = slices.DeleteFunc(q.traced, func(a Ack) bool {
		t := a.Times
		flushed, replicated := d.MayAck(a.End, a.Written, now), a.All && a.End <= highWatermark
		if flushed && t.Flushed == 0 {
			t.Flushed = max(now.Mono, t.Appended)
		}
		if replicated && t.Replicated == 0 {
			t.Replicated = max(now.Mono, t.Appended)
		}
		return flushed && replicated == a.All
	})
}

// Expire fails the writes whose deadline has passed. They are in the log and may
// still commit, so they keep their place. The ring is scanned only at q.deadline,
// which usually belongs to a write acknowledged long ago.
func (q *Acks) Expire(now mem.Now) {
	if q.deadline == 0 || q.deadline > now.Mono {
		return
	}
	q.deadline = 0
	for i := range q.ring.Len() {
		a := q.ring.At(i)
		switch {
		case a.Deadline == 0:
		case a.Deadline <= now.Mono:
			done := a.Done
			a.Deadline, a.Done = 0, nil
			done(storage.Appended{First: -1, Last: -1}, errAckTimeout)
		case q.deadline == 0 || a.Deadline < q.deadline:
			q.deadline = a.Deadline
		}
	}
}

// Fail completes every write with err.
func (q *Acks) Fail(err error) {
	q.deadline, q.traced = 0, nil
	for a, ok := q.ring.Pop(); ok; a, ok = q.ring.Pop() {
		if a.Done != nil {
			a.Done(storage.Appended{First: -1, Last: -1}, err)
		}
	}
}
