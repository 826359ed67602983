package mem

import (
	"slices"
	"time"
)

// A Gap is a span of wall time that no running process saw pass: downtime, or a
// step of the clock. A wrong clock looks the same, so nothing ages during a gap.
type Gap struct {
	From, To int64 // Unix milliseconds
}

// Age returns how many milliseconds are known to have passed since a timestamp.
// It is negative for one in the future. Whatever deletes or expires by age uses
// Age or Cutoff instead of Wall.
func (n Now) Age(timestamp int64) int64 {
	age := n.Wall - timestamp
	for _, g := range n.gaps() {
		age -= max(min(g.To, n.Wall)-max(g.From, timestamp), 0)
	}
	return age
}

// Cutoff returns the latest timestamp whose Age is at least age.
func (n Now) Cutoff(age time.Duration) int64 {
	cutoff := n.Wall - age.Milliseconds()
	for _, g := range slices.Backward(n.gaps()) {
		if end := min(g.To, n.Wall); end > cutoff {
			cutoff -= max(end-g.From, 0)
		}
	}
	return cutoff
}

func (n Now) gaps() []Gap {
	if n.Gaps == nil {
		return nil
	}
	return *n.Gaps
}
