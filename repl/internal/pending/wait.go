package pending

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/wire"
)

var errTooManyFetches = &wire.Error{Code: wire.CodeBusy, Message: "too many fetches are waiting on the partition", RetryAfter: 200 * time.Millisecond, Limit: wire.LimitPartitionParked}

// A Wait decides the race between waking a fetch and cancelling it. It may be
// reused once it has ended. The zero value is ready for use.
type Wait struct {
	// state is four times the number of uses, plus the status of the last. The
	// count exposes the entries of earlier uses as stale, so Cancel needs no lock.
	state atomic.Uint64
}

// The statuses of a Wait.
const (
	ended uint64 = iota // woken, cancelled or unused
	waiting
	refused // woken because too many fetches wait

	statusMask = 3
)

// Cancel ends the wait without a wake-up, and reports whether it was still waiting.
func (w *Wait) Cancel() bool {
	s := w.state.Load()
	return s&statusMask == waiting && w.claim(s, ended)
}

// Err returns BUSY if the last use was refused, and otherwise nil.
func (w *Wait) Err() error {
	if w.state.Load()&statusMask == refused {
		return errTooManyFetches
	}
	return nil
}

// begin starts a use and returns its ticket.
func (w *Wait) begin() (ticket uint64) {
	s := w.state.Load()
	ticket = s&^statusMask + 4 + waiting
	if s&statusMask == waiting || !w.state.CompareAndSwap(s, ticket) {
		panic("BUG: a fetch waits twice at once")
	}
	return ticket
}

// claim ends the use with that ticket, and reports whether it was still waiting.
func (w *Wait) claim(ticket, status uint64) bool {
	return w.state.CompareAndSwap(ticket, ticket&^statusMask+status)
}

// An entry is one use of a Wait. It has its own copy of the request, because it may
// outlive a cancellation and the next use.
type entry struct {
	wait   *Wait
	ticket uint64
	notify func()
	from   wire.Offset // the high watermark must pass this
	volume int64       // and the committed bytes must reach this
}

func (e entry) live() bool { return e.wait.state.Load() == e.ticket }

// wake notifies the fetch unless the entry is stale.
func (e entry) wake(status uint64) {
	if e.wait.claim(e.ticket, status) {
		e.notify()
	}
}
