package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
)

// The first events of an order, and their number.
const created, paid, steps = 0, 1, 4

const eventBytes = 300

// An event is the value of a record:
//
//	| step u8 | due time i64, ns since the epoch | zeros |
type event []byte

func newEvent(step byte, due time.Time) event {
	e := make(event, eventBytes)
	e[0] = step
	binary.BigEndian.PutUint64(e[1:], uint64(due.UnixNano()))
	return e
}

func (e event) step() byte     { return e[0] }
func (e event) due() time.Time { return time.Unix(0, int64(binary.BigEndian.Uint64(e[1:]))) }

// A result describes the measured period of a run.
type result struct {
	events    int               // handled in the period
	repeats   int               // in the whole run
	latencies measure.Latencies // of the events that were due in the period, until the end of their handler
	cpu       time.Duration     // of all brokers
}

// A ledger checks and counts the events of one run. It is safe for concurrent use.
type ledger struct {
	unfinished chan struct{} // an element for each event that is written and not yet handled

	mu       sync.Mutex
	from, to time.Time       // the measured period; to is exclusive
	next     map[string]byte // by order: the step that it waits for
	sum      result
}

func newLedger(maxUnfinished int) *ledger {
	return &ledger{unfinished: make(chan struct{}, maxUnfinished), next: map[string]byte{}}
}

func (l *ledger) setPeriod(from, to time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.from, l.to = from, to
}

// open waits until another event may be written, and returns false once ctx has ended.
func (l *ledger) open(ctx context.Context) bool {
	select {
	case l.unfinished <- struct{}{}:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// handled counts an event. It fails for one that has overtaken another, and for a time-out.
func (l *ledger) handled(order string, e event, now time.Time) error {
	if len(e) != eventBytes {
		return fmt.Errorf("the time-out of %s has fired; a run must be shorter than %v", order, timeoutDelay)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch next := l.next[order]; {
	case e.step() > next:
		return fmt.Errorf("event %d of %s came before event %d", e.step(), order, next)
	case e.step() < next:
		l.sum.repeats++
		return nil
	}
	l.next[order]++
	<-l.unfinished
	if !now.Before(l.from) && now.Before(l.to) {
		l.sum.events++
	}
	if !e.due().Before(l.from) {
		l.sum.latencies = append(l.sum.latencies, now.Sub(e.due()))
	}
	return nil
}

// result returns the counts so far, without the CPU time.
func (l *ledger) result() result {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := l.sum
	r.latencies = slices.Sorted(slices.Values(r.latencies))
	return r
}
