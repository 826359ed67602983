package schemaregistry

import (
	"fmt"
	"time"
)

const (
	maxFetches        = 16 // at once
	maxSubjectFetches = 4

	// maxErrors bounds the fetches of a subject that fail within errorLifetime. Binary data that
	// begins with a zero byte looks framed, and can name another schema in each record.
	maxErrors = 50

	// After a fetch has failed and taken longer than briefFailure, a command waits for no other
	// fetch of the subject until one succeeds, or none has failed for outageLifetime.
	briefFailure   = time.Second
	outageLifetime = time.Minute
)

var (
	errSlow    = unavailable("the schema registry has not responded yet")
	errResting = unavailable(fmt.Sprintf("the schema registry is left alone for a moment, after %d requests without a result", maxErrors))
)

// An account tracks the fetches of one Subject, so that its faults delay and stop no other.
// The Registry's mutex guards it.
type account struct {
	entries     int  // in the cache; the account goes with the last one
	fetches     int  // running now
	slow        bool // the last fetch outlasted Patience
	errors      int  // fetches that have failed since errorsSince
	errorsSince time.Time
	failure     error // of the last fetch, or nil
	outageUntil time.Time
}

// admit returns why no fetch may start.
func (a *account) admit(now time.Time) error {
	if now.Sub(a.errorsSince) > errorLifetime {
		a.errors, a.errorsSince = 0, now
	}
	switch {
	case a.errors >= maxErrors && a.failure != nil:
		return a.failure
	case a.errors >= maxErrors:
		return errResting
	case a.fetches == maxSubjectFetches:
		return a.pending()
	}
	return nil
}

// pending returns the error to show while the result of a fetch is unknown.
func (a *account) pending() error {
	if a.failure != nil {
		return a.failure
	}
	return errSlow
}

// finish records a fetch that has ended. If err is a failure, cause is that failure, else nil.
func (a *account) finish(began, now time.Time, err, cause error) {
	a.fetches--
	if err != nil {
		a.errors++
	}
	a.failure = cause
	switch {
	case cause == nil:
		a.outageUntil = time.Time{}
	case now.Sub(began) > briefFailure:
		a.outageUntil = now.Add(outageLifetime)
	}
}
