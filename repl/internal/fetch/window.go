package fetch

import "time"

const (
	// baseCredits is how many requests of a session wait at the leader once rounds overlap.
	// On a long link, a window grows from there up to maxCredits.
	baseCredits, maxCredits = 4, 128
	// minCreditBytes lets a window of many credits carry more than maxFetchBytes.
	minCreditBytes = 512 << 10
	// maxAhead is the most tokens that a leader may answer beyond the last one reported.
	maxAhead = maxCredits
	// longRoundTrip is the network delay from which rounds overlap. On a shorter link,
	// waiting for each round costs little and makes the next one larger.
	longRoundTrip = 500 * time.Microsecond
	// creditInterval is the least time between the small responses of a grown window. Else a
	// busy leader would spend all credits at once, and wait a round trip for the next.
	creditInterval = time.Millisecond
	// minGrowingRoundTrip is the delay from which a window grows. Below it, creditInterval would cost more than it saves.
	minGrowingRoundTrip = 8 * creditInterval
	// rerouteAfter is how many late responses in a row, at baseCredits, mean that the link has become longer.
	rerouteAfter = 4 * baseCredits
)

// A window decides how many requests a fetcher keeps at the leader. Each is a credit
// for one response. The zero value suits a new session.
//
// The window grows while the leader uses credits soon after they arrive. It shrinks if they wait
// long there, or if responses queue up on the way, which means that the link is full.
type window struct {
	accepted  int           // credits that the leader keeps at most; 0: it has not responded yet
	roundTrip time.Duration // the shortest seen, without the wait at the leader
	growth    float64       // credits beyond baseCredits
	busy      bool          // the last response had results
	deferred  bool          // the last records count only after a flush, or were appended on other goroutines

	late         int // see rerouteAfter
	shortestLate time.Duration
}

// received notes a response of a leader that accepts so many credits, and has held the request for so long.
func (w *window) received(accepted int, roundTrip, held time.Duration, results int) {
	if w.accepted == 0 || roundTrip < w.roundTrip {
		w.roundTrip = roundTrip
	}
	w.accepted, w.busy = accepted, results > 0
	late := roundTrip > w.roundTrip*3/2
	switch {
	case roundTrip > 2*w.roundTrip || held > w.roundTrip:
		w.growth -= 0.5 // halves the window in a round trip
	case late:
		w.growth -= 0.25
	case w.busy && held < w.roundTrip/4 && roundTrip < slowFetch/2:
		w.growth++
	}
	w.growth = min(max(w.growth, 0), float64(w.maxSize()-baseCredits))
	w.detectReroute(late && w.growth == 0 && w.long(), roundTrip)
}

func (w *window) detectReroute(late bool, roundTrip time.Duration) {
	if !late {
		w.late = 0
		return
	}
	if w.late++; w.late == 1 || roundTrip < w.shortestLate {
		w.shortestLate = roundTrip
	}
	if w.late == rerouteAfter {
		w.roundTrip, w.late = w.shortestLate, 0
	}
}

// maxSize is enough credits for a response every creditInterval, and a quarter more.
func (w *window) maxSize() int {
	if w.roundTrip < minGrowingRoundTrip {
		return baseCredits
	}
	return max(min(int(w.roundTrip/creditInterval)*5/4, w.accepted), baseCredits)
}

// long reports whether the window can grow.
func (w *window) long() bool { return w.maxSize() > baseCredits }

// credits returns how many requests to have in flight even without progress to
// report, and how many the leader is to keep before it returns the oldest empty.
func (w *window) credits() (least, most int) {
	switch size := baseCredits + int(w.growth); {
	case w.roundTrip >= longRoundTrip && w.busy:
		return size, size
	case w.roundTrip >= longRoundTrip:
		return 1, size
	case w.accepted > 0 && w.deferred:
		return 1, 2 // the report of those records replaces the credit that brought them
	}
	return 1, 1
}
