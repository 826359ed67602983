package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/internal/base/task"
)

const (
	instances     = 3      // of the service, each with its own connections
	maxUnfinished = 10_000 // events that are written and not yet handled, at full speed
	timeoutDelay  = 30 * time.Minute
	joinTime      = 3 * time.Second  // for the instances to share the partitions before the first event
	patience      = 90 * time.Second // after a run, until its unfinished events count as lost
)

// A load is a shop that writes the events of orders, and a service that handles each order's events in order.
type load struct {
	name       string
	rate       int // events per second; 0: as many as keep maxUnfinished waiting
	partitions int
	workers    int  // of each instance
	timeouts   bool // an order's first event sets a time-out, and its second cancels it
}

var peak = load{"peak", 0, 6, 256, true}

var loads = []load{
	{"quiet", 100, 6, 256, true},
	{"steady", 2000, 6, 256, true},
	peak,
	{"wide", 0, 96, 256, true},
	{"eight-workers", 0, 6, 8, true},
	{"no-timeouts", 0, 6, 256, false},
}

func parseLoads(names string) (chosen []load, err error) {
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(loads, func(l load) bool { return l.name == strings.TrimSpace(name) })
		if i < 0 {
			return nil, fmt.Errorf("there is no load %q", name)
		}
		chosen = append(chosen, loads[i])
	}
	return chosen, nil
}

// A topic is where one run takes place. Its clients call fail, from any goroutine, with an error
// that ends the run. Each stop function returns once its client has closed.
type topic interface {
	// startShop connects a producer. Its send does not wait for the acknowledgement.
	startShop(ctx context.Context, fail func(error)) (send func(order string, e event), stop func(), err error)
	// startInstance starts an instance of the service, which calls handled before it acknowledges an event.
	startInstance(ctx context.Context, handled func(order string, e event), fail func(error)) (stop func(), err error)
	// brokerCPU returns the CPU time of all brokers so far.
	brokerCPU() (time.Duration, error)
}

// A period is the timing of a run. Only length is measured.
type period struct{ warmUp, length time.Duration }

// run measures l on a topic. It fails if an event is lost or out of order.
func (l load) run(ctx context.Context, t topic, p period) (result, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	book := newLedger(maxUnfinished + 100*l.rate) // at a fixed rate, the shop must not wait for the service
	handled := func(order string, e event) {
		if err := book.handled(order, e, time.Now()); err != nil {
			fail(err)
		}
	}
	for range instances {
		stop, err := t.startInstance(ctx, handled, fail)
		if err != nil {
			return result{}, err
		}
		defer stop()
	}
	send, stop, err := t.startShop(ctx, fail)
	if err != nil {
		return result{}, err
	}
	defer stop()

	task.Sleep(ctx, joinTime)
	start := time.Now()
	from := start.Add(p.warmUp)
	to := from.Add(p.length)
	book.setPeriod(from, to)
	defer time.AfterFunc(time.Until(to)+patience, func() {
		fail(fmt.Errorf("%d events were never handled", len(book.unfinished)))
	}).Stop()
	var shop sync.WaitGroup
	shop.Go(func() { l.write(ctx, book, start, to, send) })
	task.Sleep(ctx, time.Until(from))
	before, errBefore := t.brokerCPU()
	task.Sleep(ctx, time.Until(to))
	after, errAfter := t.brokerCPU()
	shop.Wait()
	for len(book.unfinished) > 0 && ctx.Err() == nil {
		time.Sleep(50 * time.Millisecond)
	}
	if err := cmp.Or(context.Cause(ctx), errBefore, errAfter); err != nil {
		return result{}, err
	}
	r := book.result()
	if r.events == 0 || len(r.latencies) == 0 {
		return result{}, errors.New("no event was handled in the measured period; raise -duration")
	}
	r.cpu = after - before
	return r, nil
}

// write is the shop. It keeps the events of one order a second apart, or at full speed as far as the unfinished events.
func (l load) write(ctx context.Context, book *ledger, start, end time.Time, send func(string, event)) {
	apart := cmp.Or(l.rate, maxUnfinished) / steps
	for n := 0; time.Now().Before(end); n++ {
		step := n % steps
		order := n/steps - step*apart
		if order < 0 {
			continue
		}
		due := time.Now()
		if l.rate > 0 {
			due = start.Add(time.Duration(n) * time.Second / time.Duration(l.rate))
			time.Sleep(time.Until(due))
		}
		if !book.open(ctx) {
			return
		}
		send(fmt.Sprint("order-", order), newEvent(byte(step), due))
	}
}
