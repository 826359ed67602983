package torture

import (
	"errors"
	"fmt"
	"time"
)

// stallLimit is how long a client may go without service during a lasting fault.
const stallLimit = 15 * time.Second

// A stream is a part of a workload that must advance by itself, such as one
// partition. A total would hide a partition that stands still.
type stream struct {
	workload, part string
	limit          time.Duration
	progress       func() int64

	last     int64
	servedAt time.Duration
}

// A stallMeter measures the gaps in the progress of streams. Its times count from
// the start of a fault.
type stallMeter struct {
	streams []*stream
	longest map[string]time.Duration // by workload
}

func newStallMeter(streams []*stream) *stallMeter {
	for _, s := range streams {
		s.last, s.servedAt = s.progress(), 0
	}
	return &stallMeter{streams, map[string]time.Duration{}}
}

// sample returns the time since which every stream has advanced. The error names
// the streams that are past their limit.
func (m *stallMeter) sample(now time.Duration) (servedSince time.Duration, err error) {
	servedSince = now
	for _, s := range m.streams {
		stall := now - s.servedAt
		if m.longest[s.workload] = max(m.longest[s.workload], stall); stall > s.limit {
			err = errors.Join(err, fmt.Errorf("%s (%s) was not served for %v, from %.1f s into the fault", s.workload, s.part, s.limit, s.servedAt.Seconds()))
		}
		if n := s.progress(); n != s.last {
			s.last, s.servedAt = n, now
		}
		servedSince = min(servedSince, s.servedAt)
	}
	return servedSince, err
}
