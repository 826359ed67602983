package audit

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// maxSyncWait bounds how long one sync holds responses back, so that clients can leave a hung disk.
const maxSyncWait = 2 * time.Second

var (
	errStalled = fmt.Errorf("a flush has taken more than %v", maxSyncWait)
	// errUnrecorded replaces a response. Its code leaves the outcome of the request open.
	errUnrecorded = wire.Errorf(wire.CodeTimeout, "the access is audited, and its record cannot be stored safely; see `teralog cluster health`")
)

// A syncer makes events durable before their responses go. All that arrive during one
// sync share the next. The recorder's lock guards it.
type syncer struct {
	task, watchdog *work.Task

	current, next syncWaiters
	deadline      time.Duration // of the sync in progress; 0: there is none
	sealed        []*eventLog   // since the last sync began
	err           error         // of the last sync, or errStalled during this one
	failing       atomic.Bool   // err is set
}

// syncWaiters are the gates that wait for one sync.
type syncWaiters struct {
	latch    *transport.Latch // nil: there are none
	required gateSet          // those that fail with it, or with its round of copies
	notices  *transport.Gate  // one of those; see Trail.nextSync
}

type gateSet map[*transport.Gate]bool

func (gates gateSet) fail() {
	for gate := range gates {
		gate.Fail(errUnrecorded)
	}
}

func (w *syncWaiters) add(gate *transport.Gate, required bool) {
	if w.latch == nil {
		w.latch, w.required = transport.NewLatch(), gateSet{}
	}
	gate.Hold(w.latch)
	if required {
		w.required[gate] = true
	}
}

// end empties w. The caller releases the latch once it has given up the recorder's lock.
func (w *syncWaiters) end(err error) *transport.Latch {
	if err != nil {
		w.required.fail()
	}
	latch := w.latch
	*w = syncWaiters{}
	return latch
}

// unlockAndSync ends a change of b, and holds gate, which may be nil, until that is durable. If
// the disk or all copies fail, a required change fails the gate. Others do not, so that operators can still log in.
func (t *Trail) unlockAndSync(b *batch, gate *transport.Gate, required bool) {
	r, s := &t.recorder, &t.recorder.syncer
	logged := b.log != nil
	switch {
	case gate == nil:
	case r.flusher.closed || s.err == errStalled:
		if required {
			gate.Fail(errUnrecorded)
		} else if !r.flusher.closed {
			latch := transport.NewLatch()
			gate.Hold(latch)
			t.copyWithoutSync(latch)
		}
	case logged:
		s.next.add(gate, required)
	}
	t.scheduleFlush()
	r.mu.Unlock()
	if logged && t.Manual {
		t.sync()
	} else if logged {
		s.task.Wake()
	}
}

// nextSync begins a sync soon, and returns a gate that opens once all that the open batch has
// until the recorder's lock is released is durable. The gate fails if the disk or all copies do.
func (t *Trail) nextSync() *transport.Gate {
	r, s := &t.recorder, &t.recorder.syncer
	if r.flusher.closed || s.err == errStalled {
		gate := new(transport.Gate)
		gate.Fail(errUnrecorded)
		return gate
	}
	if s.next.notices == nil {
		s.next.notices = new(transport.Gate)
		s.next.add(s.next.notices, true)
		s.task.Wake()
	}
	return s.next.notices
}

// sync makes all events so far durable, copies them meanwhile, and lets their responses go.
func (t *Trail) sync() {
	r, s := &t.recorder, &t.recorder.syncer
	r.mu.Lock()
	sealed, open, repeats := s.sealed, r.log, r.repeats.log
	s.sealed = nil
	s.current, s.next = s.next, syncWaiters{}
	s.deadline = t.Now().Mono + maxSyncWait
	s.watchdog.WakeAt(s.deadline)
	var latch *transport.Latch
	done := work.Countdown(2, func() { latch.Release() })
	t.sender.begin(sealed, []*eventLog{open, repeats}, s.current.required, func(result copyState) {
		for _, l := range sealed {
			l.setCopyState(result)
			r.task.Wake()
		}
		done()
	})
	r.mu.Unlock()

	t.sendCopies()
	var err error
	for _, l := range sealed {
		err = cmp.Or(err, l.sync())
	}
	err = cmp.Or(err, open.sync())
	repeats.sync() // none of its events is required, and after a failure it takes no more

	r.mu.Lock()
	s.deadline = 0
	t.setSyncError(err)
	latch = s.current.end(err)
	r.mu.Unlock()
	done()
}

// copyWithoutSync copies the events while sync hangs on the disk, and then releases the latches.
func (t *Trail) copyWithoutSync(latches ...*transport.Latch) {
	r := &t.recorder
	logs := append(slices.Clone(r.syncer.sealed), r.log, r.repeats.log)
	t.sender.begin(nil, logs, nil, func(copyState) {
		for _, latch := range latches {
			latch.Release()
		}
	})
	t.sender.timer.Wake()
}

func (t *Trail) setSyncError(err error) {
	s := &t.recorder.syncer
	s.err = err
	s.failing.Store(err != nil)
	if err != nil {
		t.scheduleFlush() // which tries the disk again
	}
}

// abandonSync ends the waits for the disk if that hangs or the trail is closed.
func (t *Trail) abandonSync() {
	r, s := &t.recorder, &t.recorder.syncer
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.flusher.closed || s.deadline != 0 && t.Now().Mono >= s.deadline {
		t.setSyncError(errStalled)
		if current, next := s.current.end(errStalled), s.next.end(errStalled); current != nil || next != nil {
			t.copyWithoutSync(current, next)
		}
	}
}
