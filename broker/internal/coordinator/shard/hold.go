package shard

import (
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// ErrHoldLapsed says that a hold ended before its release.
var ErrHoldLapsed = wire.Errorf(wire.CodeBusy, "a coordinator resumed before the cut was complete")

// A Hold pauses some of a machine's work while backups and mirrors take their cuts. It is not
// stored, so it ends with the machine, and it expires by itself. The zero value is inactive.
type Hold struct{ holders []holder }

type holder struct {
	token  wire.UUID
	timer  *Timer
	resume func()
}

// Begin starts a hold of at most d, in place of any with the same token. resume runs when
// it ends, even if others remain.
func (h *Hold) Begin(s *Shard, token wire.UUID, d time.Duration, resume func()) {
	h.Release(token)
	timer := s.NewTimer(func() { h.Release(token) })
	timer.Reset(d)
	h.holders = append(h.holders, holder{token, timer, resume})
}

// Active reports whether the work must wait.
func (h *Hold) Active() bool { return len(h.holders) > 0 }

// End ends all holds.
func (h *Hold) End() {
	for h.Active() {
		h.Release(h.holders[0].token)
	}
}

// Release ends the hold with that token, or returns ErrHoldLapsed.
func (h *Hold) Release(token wire.UUID) error {
	i := slices.IndexFunc(h.holders, func(x holder) bool { return x.token == token })
	if i < 0 {
		return ErrHoldLapsed
	}
	ended := h.holders[i]
	h.holders = slices.Delete(h.holders, i, i+1)
	ended.timer.Stop()
	ended.resume()
	return nil
}
