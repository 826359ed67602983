package main

import (
	"slices"
	"testing"
	"time"
)

func TestLedger(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	l := newLedger(10)
	l.setPeriod(at(10), at(20))
	f := func(step byte, due, now int64, wantErr bool) {
		t.Helper()
		l.open(t.Context())
		if err := l.handled("order", newEvent(step, at(due)), at(now)); (err != nil) != wantErr {
			t.Fatalf("event %d: got error %v", step, err)
		}
	}

	f(0, 1, 2, false)   // in the warm-up
	f(2, 3, 4, true)    // it overtakes event 1
	f(1, 9, 11, false)  // handled in the period, but due before it
	f(1, 9, 12, false)  // a repeat
	f(2, 12, 15, false) // in the period
	f(3, 19, 21, false) // due in the period, but handled after it
	r := l.result()
	if r.events != 2 || r.repeats != 1 || !slices.Equal(r.latencies, []time.Duration{2 * time.Second, 3 * time.Second}) {
		t.Errorf("got %+v", r)
	}
	if l.handled("order", event("timeout"), at(15)) == nil {
		t.Error("a time-out passed as an event")
	}
}
