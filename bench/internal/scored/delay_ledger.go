package scored

import (
	"fmt"
	"math/rand/v2"
	"sync"
)

type timeoutState uint8

const (
	timeoutPending    timeoutState = iota
	timeoutCancelling              // the request is in flight, or ended after the due time
	timeoutCancelled
	timeoutArrived
)

// A timeoutLedger knows which numbered records must arrive and which must not. Times are
// Unix milliseconds. It is safe for concurrent use.
//
// A cancellation returns only a count, so those that race with their due times are checked
// as a sum: as many of their records must arrive as the brokers did not find.
type timeoutLedger struct {
	mu         sync.Mutex
	due        []int64
	states     []timeoutState
	candidates []int // acknowledged records that have not been drawn
	owed       int64 // missed by cancellations, less those that have arrived
	settled    int   // see outstanding
	settledBy  int64
}

func newTimeoutLedger(capacity int64) *timeoutLedger {
	return &timeoutLedger{due: make([]int64, 0, capacity), states: make([]timeoutState, capacity), candidates: make([]int, 0, capacity)}
}

// add numbers some records before they are scheduled.
func (l *timeoutLedger) add(due []int64) (first int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.due = append(l.due, due...)
	return len(l.due) - len(due)
}

func (l *timeoutLedger) acknowledge(first, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range n {
		l.candidates = append(l.candidates, first+i)
	}
}

// draw picks up to n records to cancel, at random among all that are not yet due.
func (l *timeoutLedger) draw(n int, now int64) (drawn []int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(drawn) < n && len(l.candidates) > 0 {
		at, last := rand.N(len(l.candidates)), len(l.candidates)-1
		i := l.candidates[at]
		l.candidates[at] = l.candidates[last]
		l.candidates = l.candidates[:last]
		if l.states[i] == timeoutPending && l.due[i] > now {
			l.states[i] = timeoutCancelling
			drawn = append(drawn, i)
		}
	}
	return drawn
}

// cancelled takes the response to the cancellation of drawn.
func (l *timeoutLedger) cancelled(drawn []int, count, now int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var inTime int64
	for _, i := range drawn {
		if l.states[i] == timeoutCancelling && l.due[i] > now {
			l.states[i] = timeoutCancelled
			inTime++
		}
	}
	if count < inTime || count > int64(len(drawn)) {
		return fmt.Errorf("%d keys, of which %d were not yet due, cancelled %d records", len(drawn), inTime, count)
	}
	l.owed += int64(len(drawn)) - count
	return nil
}

func (l *timeoutLedger) arrive(i int, appended int64) (due int64, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case i < 0 || i >= len(l.due):
		return 0, fmt.Errorf("delayed record %d was never scheduled", i)
	case l.states[i] == timeoutCancelled:
		return 0, fmt.Errorf("delayed record %d arrived after its cancellation", i)
	case l.states[i] == timeoutArrived:
		return 0, fmt.Errorf("delayed record %d is repeated", i)
	case appended < l.due[i]:
		return 0, fmt.Errorf("delayed record %d is %d ms early", i, l.due[i]-appended)
	case l.states[i] == timeoutCancelling:
		l.owed--
	}
	l.states[i] = timeoutArrived
	return l.due[i], nil
}

// outstanding returns nil once just the right records that were due by then have arrived. No request may
// be in flight. Calls with the same time continue one scan, so that polling does not hold up arrivals.
func (l *timeoutLedger) outstanding(by int64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if by != l.settledBy {
		l.settled, l.settledBy = 0, by
	}
	for ; l.settled < len(l.due); l.settled++ {
		if l.due[l.settled] <= by && l.states[l.settled] == timeoutPending {
			return fmt.Errorf("delayed record %d is missing", l.settled)
		}
	}
	switch {
	case l.owed > 0:
		return fmt.Errorf("%d delayed records that cancellations did not find are missing", l.owed)
	case l.owed < 0:
		return fmt.Errorf("%d delayed records arrived after their cancellation", -l.owed)
	}
	return nil
}
