package shard

import (
	"time"

	"github.com/teralog/teralog/wire"
)

// ErrHoldLapsed says that a hold ended before its release.
var ErrHoldLapsed = wire.Errorf(wire.CodeBusy, "a coordinator resumed before the cut was complete")

// A Hold pauses some of a machine's work while a backup takes its cut. It is not
// stored, so it ends with the machine, and it expires by itself. The zero value is inactive.
type Hold struct {
	token  wire.UUID
	timer  *Timer // nil: inactive
	resume func()
}

// Begin ends any earlier hold and starts one of at most d. resume runs when it ends.
func (h *Hold) Begin(s *Shard, token wire.UUID, d time.Duration, resume func()) {
	h.End()
	*h = Hold{token, s.NewTimer(h.End), resume}
	h.timer.Reset(d)
}

// Active reports whether the work must wait.
func (h *Hold) Active() bool { return h.timer != nil }

// End ends the hold, if there is one.
func (h *Hold) End() {
	if old := *h; old.Active() {
		*h = Hold{}
		old.timer.Stop()
		old.resume()
	}
}

// Release ends the hold with that token, or returns ErrHoldLapsed.
func (h *Hold) Release(token wire.UUID) error {
	if !h.Active() || h.token != token {
		return ErrHoldLapsed
	}
	h.End()
	return nil
}
