package retry

import (
	"math/rand/v2"
	"time"
)

const (
	// OverdueAfter is the silence after which a client asks other brokers who leads.
	OverdueAfter = 500 * time.Millisecond
	// PollInterval separates those metadata requests.
	PollInterval = 200 * time.Millisecond

	fastPolls = 100         // an outage longer than this many polls is no election: back off fully
	maxHint   = time.Minute // bounds the wait that a broker can ask for
)

// A Backoff doubles the wait from Min to Max. Jitter takes off up to half, so that
// clients that failed together do not return together.
type Backoff struct{ Min, Max time.Duration }

// After returns the wait after n consecutive failures, n at least 1. It is no shorter
// than the broker's hint. jitter is in [0, 1).
func (b Backoff) After(n int, hint time.Duration, jitter float64) time.Duration {
	d := b.Max
	if shift := n - 1; shift < 30 && b.Min<<shift < b.Max {
		d = b.Min << shift
	}
	return max(d-time.Duration(jitter*float64(d)/2), min(hint, maxHint))
}

// PollPause returns the wait after n consecutive polls that solved nothing. It starts
// short, because a planned handover takes milliseconds.
func (b Backoff) PollPause(n int) time.Duration {
	if n < fastPolls {
		b.Max = min(b.Max, max(PollInterval, b.Min))
	}
	return b.After(n/3+1, 0, rand.Float64())
}
