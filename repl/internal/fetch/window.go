package fetch

import "time"

const (
	// maxCredits is how many requests of a session may wait at the leader.
	maxCredits = 4
	// maxAhead is how many tokens a leader may answer beyond the last one reported.
	maxAhead = 4
	// longRoundTrip is the network delay from which rounds overlap. On a shorter link,
	// waiting for each round costs little and makes the next one larger.
	longRoundTrip = 500 * time.Microsecond
)

// A window decides how many requests a fetcher keeps at the leader. Each is a credit
// for one response. The zero value suits a new session, whose leader may know no credits.
type window struct {
	supported bool          // the leader accepts credits
	roundTrip time.Duration // the shortest seen, without the wait at the leader
	busy      bool          // the last response had results
	deferred  bool          // the last records were appended on other goroutines
}

// received notes a response of a leader that accepts credits.
func (w *window) received(roundTrip time.Duration, results int) {
	if !w.supported || roundTrip < w.roundTrip {
		w.roundTrip = roundTrip
	}
	w.supported, w.busy = true, results > 0
}

// credits returns how many requests to have in flight even without progress to
// report, and how many the leader is to keep before it returns the oldest empty.
func (w *window) credits() (least, most int) {
	switch {
	case w.roundTrip >= longRoundTrip && w.busy:
		return maxCredits, maxCredits
	case w.roundTrip >= longRoundTrip:
		return 1, maxCredits
	case w.supported && w.deferred:
		return 1, 2 // the report of an append replaces the credit that brought it
	}
	return 1, 1
}
