package admission

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// The loads, as shares of a broker's capacity, from which topics are shed.
const (
	ShedLow    = 0.5
	shedNormal = 0.85
)

const (
	loadInterval = 5 * time.Millisecond
	// highPriorityMemory is how long after high-priority traffic capacity stays reserved for it.
	highPriorityMemory = time.Minute
)

var errShed error = &wire.Error{Code: wire.CodeBusy, Message: "the broker is overloaded and serves topics of higher priority first", RetryAfter: 100 * time.Millisecond}

type shedder struct {
	reservedUntil atomic.Int64  // monotonic time
	nextSample    atomic.Int64  // monotonic time
	load          atomic.Uint64 // bits of a float64
	shed          atomic.Int64
}

// CheckPriority refuses traffic to a topic if the broker is too loaded for its
// priority. Normal topics yield only while high-priority ones are in use.
func (c *Controller) CheckPriority(who *Caller, t *coord.Topic, now mem.Now) error {
	s, limit := &c.shedder, ShedLow
	switch reserved := time.Duration(s.reservedUntil.Load()) - now.Mono; t.Config.Priority {
	case coord.PriorityHigh:
		if reserved < highPriorityMemory-time.Second { // writing each time would make cores contend
			s.reservedUntil.Store(int64(now.Mono + highPriorityMemory))
		}
		return nil
	case coord.PriorityNormal:
		if reserved <= 0 {
			return nil
		}
		limit = shedNormal
	}
	if next := s.nextSample.Load(); int64(now.Mono) >= next && s.nextSample.CompareAndSwap(next, int64(now.Mono+loadInterval)) {
		s.load.Store(math.Float64bits(c.config.Load()))
	}
	if who == nil || math.Float64frombits(s.load.Load()) < limit {
		return nil
	}
	s.shed.Add(1)
	return errShed
}
