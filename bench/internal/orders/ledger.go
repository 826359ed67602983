package orders

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
)

// The first events of an order, and their number.
const created, paid, steps = 0, 1, 4

// eventHeader is the length of an event's fields. Zeros follow them.
const eventHeader = 17

type event struct {
	order int64
	step  byte
	due   time.Duration // on the ledger's clock
}

func (e event) encode(size int64) []byte {
	value := make([]byte, size)
	value[0] = e.step
	binary.BigEndian.PutUint64(value[1:], uint64(e.order))
	binary.BigEndian.PutUint64(value[9:], uint64(e.due))
	return value
}

// A ledger checks and counts the events of one run. It is safe for concurrent use.
type ledger struct {
	prefix     []byte // of the run's keys
	began      time.Time
	from, to   time.Duration // the measured period
	unfinished chan struct{} // an element for each event

	mu              sync.Mutex
	next            []byte   // by order: the step that it waits for
	latency         mem.Hist // in ns, of the events that were due in the period
	events, repeats int64
}

func newLedger(warmUp, length time.Duration, maxUnfinished int) *ledger {
	return &ledger{
		prefix: []byte(rand.Text()[:6] + "-"), began: time.Now(), from: warmUp, to: warmUp + length,
		unfinished: make(chan struct{}, maxUnfinished),
	}
}

func (l *ledger) now() time.Duration { return time.Since(l.began) }

func (l *ledger) key(order int64) []byte { return strconv.AppendInt(slices.Clip(l.prefix), order, 10) }

// decode returns false for a time-out, and for what a previous benchmark has left in the topic.
func (l *ledger) decode(d client.Delivery) (_ event, ours bool) {
	if !bytes.HasPrefix(d.Key, l.prefix) || len(d.Value) < eventHeader {
		return event{}, false
	}
	return event{int64(binary.BigEndian.Uint64(d.Value[1:])), d.Value[0], time.Duration(binary.BigEndian.Uint64(d.Value[9:]))}, true
}

// open waits until another event may be written, and returns false if ctx ends first.
func (l *ledger) open(ctx context.Context) bool {
	select {
	case l.unfinished <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// handled fails if an event has overtaken another, or a time-out its cancellation.
func (l *ledger) handled(batch []client.Delivery) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	for _, d := range batch {
		e, ours := l.decode(d)
		if !ours && bytes.HasPrefix(d.Key, l.prefix) {
			return fmt.Errorf("the time-out of order %s has fired", d.Key)
		} else if !ours {
			continue
		}
		l.next = append(l.next, make([]byte, max(int(e.order)+1-len(l.next), 0))...)
		switch next := l.next[e.order]; {
		case e.step > next:
			return fmt.Errorf("event %d of order %s came before event %d", e.step, d.Key, next)
		case e.step < next:
			l.repeats++
			continue
		}
		l.next[e.order]++
		<-l.unfinished
		if l.from <= now && now < l.to {
			l.events++
		}
		if e.due >= l.from {
			l.latency.Record(int64(now - e.due))
		}
	}
	return nil
}

// drain waits until written is closed and every event is handled.
func (l *ledger) drain(ctx context.Context, written <-chan struct{}) error {
	left, since := len(l.unfinished), l.now()
	for task.Sleep(ctx, 20*time.Millisecond) {
		select {
		case <-written:
			if len(l.unfinished) == 0 {
				return context.Cause(ctx)
			}
		default:
		}
		if len(l.unfinished) != left {
			left, since = len(l.unfinished), l.now()
		} else if l.now()-since > patience {
			return fmt.Errorf("%d events were never handled", left)
		}
	}
	return context.Cause(ctx)
}

func (l *ledger) result() *Result {
	l.mu.Lock()
	defer l.mu.Unlock()
	ms := func(ns int64) float64 { return float64(ns) / 1e6 }
	return &Result{
		Events: l.events, Rate: float64(l.events) / (l.to - l.from).Seconds(), Repeats: l.repeats,
		P50: ms(l.latency.Quantile(0.5)), P99: ms(l.latency.Quantile(0.99)), Max: ms(l.latency.Max()),
	}
}
