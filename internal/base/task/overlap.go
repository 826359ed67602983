package task

import (
	"math"
	"time"
)

const (
	// maxOverlap is how many commits may be in flight.
	maxOverlap = 4
	// minOverlapped is the duration from which commits overlap. Quicker ones would only get more and smaller.
	minOverlapped = 2 * time.Millisecond
)

// An Overlap spreads the starts of commits over the time that one takes, so that a change waits
// for little more than its own commit, and still shares it. Times are monotonic.
type Overlap struct {
	running   int
	startedAt time.Duration // of the newest
	took      time.Duration // the last that has ended
}

// Running returns how many commits have started and not ended.
func (o *Overlap) Running() int { return o.running }

// Next returns when another commit may start. If only the end of one can allow that, ok is false.
func (o *Overlap) Next() (at time.Duration, ok bool) {
	if o.running == 0 {
		return math.MinInt64, true
	}
	return o.startedAt + o.took/maxOverlap, o.running < maxOverlap && o.took >= minOverlapped
}

// Start notes that a commit starts.
func (o *Overlap) Start(now time.Duration) {
	o.running++
	o.startedAt = now
}

// End notes that a commit has ended after some time, with or without success.
func (o *Overlap) End(took time.Duration) {
	o.running--
	o.took = took
}
