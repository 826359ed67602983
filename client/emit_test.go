package client_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// inGroupAndQueue runs a test with each. Both make a dead letter of the first failure.
func inGroupAndQueue(t *testing.T, nodes int, test func(*groupRig, client.HandlerOptions)) {
	t.Run("group", func(t *testing.T) {
		withGroupRig(t, nodes, 1, func(r *groupRig) { test(r, client.HandlerOptions{GroupOptions: untilEnd(), Workers: 1}) })
	})
	t.Run("queue", func(t *testing.T) {
		withGroupRig(t, nodes, 1, func(r *groupRig) {
			r.makeQueue("order=key", "delivery.count.limit=1", "record.lock.duration.ms=2000")
			test(r, queueOptions(1))
		})
	})
}

func forwarded(d client.Delivery) client.Record {
	return client.Record{Topic: "out", Key: d.Key, Value: d.Value}
}

func (l *numberLog) forward(ctx context.Context, d client.Delivery) error {
	d.Emit(forwarded(d))
	return l.handle(ctx, d)
}

// emitted returns the numbers in the topic "out".
func (r *groupRig) emitted() *numberLog {
	r.t.Helper()
	x, err := r.c.NewConsumer(client.ConsumerOptions{})
	r.ok(err)
	defer x.Close()
	r.ok(x.AssignTopic(r.ctx, "out", client.Range{From: client.Start(), To: client.End()}))
	var l numberLog
	for {
		records, err := x.Poll(r.ctx)
		if err == client.ErrEnd {
			return &l
		}
		r.ok(err)
		for _, m := range records {
			l.add(numberIn(m.Value))
		}
	}
}

// createFragileTarget creates "out" with one replica that is not on the leader of "t", and returns its broker.
func (r *groupRig) createFragileTarget() int {
	leader := func(topic string) wire.NodeID {
		parts, err := r.c.ListPartitions(r.ctx, topic, 0)
		r.ok(err)
		return parts[0].Leader
	}
	_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "out", Partitions: 1, Replication: 1})
	r.ok(err)
	if leader("out") == leader("t") {
		r.t.Fatal("the source and the target have the same leader")
	}
	return int(leader("out"))
}

func TestEmitWritesOnlyForSuccesses(t *testing.T) {
	inGroupAndQueue(t, 1, func(r *groupRig, o client.HandlerOptions) {
		r.createTopic("out", 1)
		r.produce(9, 9)
		o.Timeout = 500 * time.Millisecond
		r.work(o, func(ctx context.Context, d client.Delivery) error {
			record := forwarded(d)
			switch record.Value = slices.Clone(d.Value); d.Offset {
			case 4:
				record.Value = make([]byte, 17<<20)
			case 5:
				record.Topic = "no name"
			case 6:
				record.Pinned, record.Partition = true, -1
			case 8:
				record.Headers = make([]wire.Header, 100_000)
			}
			d.Emit(record)
			clear(record.Value)
			switch d.Offset {
			case 1:
				return errDeclined
			case 2:
				panic("boom")
			case 3:
				<-ctx.Done()
			}
			return nil
		})()
		r.equal("emitted", r.emitted().all(), []int{0, 7})
		reasons := map[wire.Offset]string{1: "declined", 2: "boom", 3: "too late", 4: "TOO_LARGE", 5: "INVALID_NAME", 6: "not -1", 8: "header"}
		letters := r.deadLetters()
		r.equal("dead letters", len(letters), len(reasons))
		for _, l := range letters {
			r.equal(l.Reason, strings.Contains(l.Reason, reasons[l.Offset]), true)
		}
	})
}

func TestEmitInABatchFollowsEachOutcome(t *testing.T) {
	inGroupAndQueue(t, 1, func(r *groupRig, o client.HandlerOptions) {
		// This topic refuses a whole batch for one record from the future.
		_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "out", Partitions: 1, Settings: []wire.Setting{{Key: "time.max.ahead", Value: "1h"}}})
		r.ok(err)
		r.produce(6, 6)
		r.ok(r.c.HandleBatch(r.ctx, o, func(_ context.Context, batch []client.Delivery) []error {
			outcomes := make([]error, len(batch))
			for i, d := range batch {
				record := forwarded(d)
				if d.Offset == 1 {
					outcomes[i] = errDeclined
				} else if d.Offset == 3 {
					record.Time = time.Now().Add(2 * time.Hour)
				}
				d.Emit(record)
			}
			return outcomes
		}))
		r.equal("emitted", slices.Sorted(slices.Values(r.emitted().all())), []int{0, 2, 4, 5})
		r.equal("dead letters", len(r.deadLetters()), 2)
	})
}

func TestEmitWaitsOutAnOutage(t *testing.T) {
	testenv.Medium(t)
	inGroupAndQueue(t, 3, func(r *groupRig, o client.HandlerOptions) {
		target := r.createFragileTarget()
		r.produce(6, 3)
		r.Stop(target)
		var seen numberLog
		o.Timeout = time.Second
		done := make(chan error)
		go func() { done <- r.c.Handle(r.ctx, o, seen.forward) }()
		time.Sleep(20 * time.Second)
		r.equal("handled by one worker, and a cause", []any{seen.all(), r.c.LastError() != nil}, "[[0 1 2] true]")
		r.Restart()
		r.ok(<-done)
		r.wantOnce(&seen)
		r.wantOnce(r.emitted())
		r.wantKeyOrder(r.emitted().all(), 3)
		r.equal("dead letters", len(r.deadLetters()), 0)
	})
}

func TestEmitGivesBackALockThatCannotBeRenewed(t *testing.T) {
	testenv.Medium(t)
	withGroupRig(t, 3, 1, func(r *groupRig) {
		r.makeQueue("order=key", "delivery.count.limit=1", "record.lock.duration.ms=2000", "renew.acknowledge.enable=false")
		r.produce(1, 1)
		r.Stop(r.createFragileTarget())
		var runs atomic.Int32
		wait := r.work(queueOptions(1), func(_ context.Context, d client.Delivery) error {
			d.Emit(client.Record{Topic: "out", Key: d.Key, Value: fmt.Append(nil, runs.Add(1))})
			return nil
		})
		time.Sleep(15 * time.Second)
		givenBack := int(runs.Load()) - 1
		r.Restart()
		wait()
		r.equal("given back often, dead letters", []any{givenBack > 3, len(r.deadLetters())}, "[true 0]")
		r.equal("no write of an abandoned run came late", r.emitted().all()[0] > givenBack, true)
	})
}

func TestEmitSurvivesALostSessionAndAFailover(t *testing.T) {
	testenv.Medium(t)
	withGroupRig(t, 3, 1, func(r *groupRig) {
		r.makeQueue("order=key")
		r.produce(6, 3)
		var seen numberLog
		wait := r.work(queueOptions(1), seen.forward)
		time.Sleep(5 * time.Second)
		parts, err := r.c.ListPartitions(r.ctx, "t", 0)
		r.ok(err)
		leader := int(parts[0].Leader)
		r.Net.Cut(r.Addrs()[leader-1])
		time.Sleep(5 * time.Second)
		r.Kill(leader)
		time.Sleep(10 * time.Second)
		r.Restart()
		r.createTopic("out", 1)
		wait()
		r.wantOnce(&seen)
		r.wantOnce(r.emitted())
	})
}

// Each restart counts a delivery, and late deliveries are made one by one. At that pace, the
// worker could not reclaim a window of locks before they ran out.
func TestEmitKeepsAWindowOfLocksThroughRestarts(t *testing.T) {
	testenv.Medium(t)
	withGroupRig(t, 1, 1, func(r *groupRig) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), 10*time.Minute)
		defer cancel()
		r.ctx = ctx
		r.makeQueue()
		r.produce(2000, 2000)
		var seen numberLog
		wait := r.work(queueOptions(8), seen.forward)
		time.Sleep(5 * time.Second)
		r.Net.SetDelay(10 * time.Millisecond)
		for range 5 {
			r.Stop(1)
			r.Restart()
			time.Sleep(45 * time.Second)
		}
		r.createTopic("out", 1)
		wait()
		r.equal("dead letters", len(r.deadLetters()), 0)
		r.wantOnce(&seen)
		r.wantOnce(r.emitted())
	})
}

func TestEmitIsBoundedAndAStopAcknowledgesNothing(t *testing.T) {
	inGroupAndQueue(t, 1, func(r *groupRig, o client.HandlerOptions) {
		r.produce(20, 20)
		var seen numberLog
		ctx, cancel := context.WithTimeout(r.ctx, 5*time.Second)
		defer cancel()
		r.fails(r.c.Handle(ctx, o, func(ctx context.Context, d client.Delivery) error {
			d.Emit(slices.Repeat([]client.Record{forwarded(d)}, 2500)...)
			return seen.handle(ctx, d)
		}), context.DeadlineExceeded)
		r.equal("handled up to the bound", len(seen.all()), 4)
		r.createTopic("out", 1)
		r.work(o, seen.forward)()
		r.wantOnce(r.emitted())
	})
}

func TestAStopWaitsForEmittedRecords(t *testing.T) {
	inGroupAndQueue(t, 1, func(r *groupRig, o client.HandlerOptions) {
		r.produce(3, 3)
		var seen numberLog
		ctx, stop := context.WithCancel(r.ctx)
		done := make(chan error)
		go func() { done <- r.c.Handle(ctx, o, seen.forward) }()
		r.Await("all are handled", func() bool { return len(seen.all()) == 3 })
		stop()
		time.Sleep(500 * time.Millisecond)
		r.createTopic("out", 1)
		r.fails(<-done, context.Canceled)
		r.work(o, seen.forward)()
		r.wantOnce(&seen)
		r.wantOnce(r.emitted())
	})
}

// An offsetTracer makes a delivery's offset the trace of its handler.
type offsetTracer struct{}

func (tr offsetTracer) Inject(ctx context.Context) client.TraceContext {
	parent, _ := ctx.Value(tr).(string)
	return client.TraceContext{Parent: parent}
}

func (tr offsetTracer) StartHandler(ctx context.Context, _ client.TraceContext, d client.Delivery) (context.Context, func(error)) {
	return context.WithValue(ctx, tr, fmt.Sprint(d.Offset)), func(error) {}
}

func TestEmitContinuesTheTraceOfItsDelivery(t *testing.T) {
	inGroupAndQueue(t, 1, func(r *groupRig, o client.HandlerOptions) {
		r.createTopic("out", 1)
		r.produce(3, 3)
		c, err := client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net, Tracer: offsetTracer{}})
		r.ok(err)
		defer c.Close()
		r.ok(c.Handle(r.ctx, o, new(numberLog).forward))
		r.produce(3, 3)
		r.ok(c.HandleBatch(r.ctx, o, func(_ context.Context, batch []client.Delivery) []error {
			for _, d := range batch {
				d.Emit(forwarded(d))
			}
			return nil
		}))
		var traced numberLog
		o = client.HandlerOptions{Group: "reader", Topics: []string{"out"}, Range: o.Range}
		r.ok(r.c.Handle(r.ctx, o, func(ctx context.Context, d client.Delivery) error {
			if client.TraceContextOf(d.Headers).Parent != string(d.Value) {
				return nil
			}
			return traced.handle(ctx, d)
		}))
		r.wantOnce(&traced)
	})
}

func TestEmitOutsideACall(t *testing.T) {
	f := func(outcome error, wantPanic bool) {
		t.Helper()
		var kept client.Delivery
		client.Handler(func(_ context.Context, d client.Delivery) error { kept = d; return outcome }).Call(t.Context(), client.Delivery{})
		emitted, err := client.Handler(func(context.Context, client.Delivery) error {
			kept.Emit(client.Record{})
			return nil
		}).Call(t.Context(), client.Delivery{})
		if len(emitted) > 0 || (err != nil) != wantPanic {
			t.Errorf("a later call has emitted %d records, with the error %v", len(emitted), err)
		}
	}

	f(nil, true)          // the record would be lost
	f(errDeclined, false) // as from a goroutine that a time-out has left behind
}

func TestEmitConcurrently(t *testing.T) {
	emitted, err := client.Handler(func(_ context.Context, d client.Delivery) error {
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() { d.Emit(client.Record{}, client.Record{}) })
		}
		all.Wait()
		return nil
	}).Call(t.Context(), client.Delivery{})
	if len(emitted) != 16 || err != nil {
		t.Errorf("got %d records and %v, want 16", len(emitted), err)
	}
}

// Each delivery n emits 2n and 2n+1 with its key, and a failed attempt emits -1.
func TestEmitThroughFaults(t *testing.T) {
	testenv.Medium(t)
	for seed := range testenv.Runs(uint64(8)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withGroupRig(t, 3, 1, func(r *groupRig) { r.emitThroughFaults(seed) })
		})
	}
}

func (r *groupRig) emitThroughFaults(seed uint64) {
	const keys = 10
	rng, target := rand.New(rand.NewPCG(seed, 0)), r.createFragileTarget()
	o := client.HandlerOptions{GroupOptions: groupOptions(), Workers: 4}
	o.Retry = client.RetryPolicy{Mode: client.RetryMode(seed / 2 % 2 * 2), Delays: []time.Duration{0}} // in place or ordered
	if seed%2 == 0 {
		r.makeQueue("order=strict", "delivery.count.limit=10", "record.lock.duration.ms=3000", "backoff.ms=10ms")
		o = client.HandlerOptions{Group: "g", Topics: []string{"t"}, Workers: 4}
	}
	var tried sync.Map
	handler := func(_ context.Context, d client.Delivery) error {
		time.Sleep(20 * time.Millisecond)
		n := numberIn(d.Value)
		if _, repeat := tried.LoadOrStore(n, true); !repeat && n%7 == 0 && d.Attempt == 1 {
			d.Emit(client.Record{Topic: "out", Key: d.Key, Value: []byte("-1")})
			return errDeclined
		}
		d.Emit(client.Record{Topic: "out", Key: d.Key, Value: fmt.Append(nil, 2*n)})
		d.Emit(client.Record{Topic: "out", Key: d.Key, Value: fmt.Append(nil, 2*n+1)})
		return nil
	}
	var workers sync.WaitGroup
	start := func() (crash func()) {
		c, sever := r.newClient()
		ctx, stop := context.WithCancel(r.ctx)
		workers.Go(func() {
			if err := c.Handle(ctx, o, handler); ctx.Err() == nil {
				r.t.Errorf("a worker has ended: %v", err)
			}
		})
		return func() { sever(); stop() }
	}
	crashes := []func(){start(), start()}
	for _, fault := range rng.Perm(5) {
		r.produce(40, keys)
		time.Sleep(time.Duration(rng.IntN(100)) * time.Millisecond)
		i, node := rng.IntN(2), 1+rng.IntN(3)
		switch fault {
		case 0:
			r.Kill(node)
		case 1:
			r.Net.Cut(r.Addrs()[node-1])
		case 2:
			crashes[i]()
			crashes[i] = start()
		case 3:
			r.Stop(target)
			time.Sleep(10 * time.Second)
		case 4: // a worker crashes with writes pending
			r.Kill(target)
			time.Sleep(time.Second)
			crashes[i]()
			crashes[i] = start()
		}
		time.Sleep(3 * time.Second)
		r.Restart()
	}
	for _, crash := range crashes {
		crash()
	}
	o.Range.To = client.End()
	r.work(o, handler)()
	workers.Wait()

	// After a crash a group repeats a key's records from its committed offset, so only first copies have an order.
	var got [keys][]int
	for _, n := range r.emitted().firsts() {
		r.equal("from a failed attempt", n < 0, false)
		got[n/2%keys] = append(got[n/2%keys], n)
	}
	for key := range got {
		var want []int
		for n := key; n < r.produced; n += keys {
			want = append(want, 2*n, 2*n+1)
		}
		r.equal(fmt.Sprint("key ", key), got[key], want)
	}
	r.equal("dead letters", len(r.deadLetters()), 0)
}

func TestFailoversUseUpNoDeliveries(t *testing.T) {
	testenv.Medium(t)
	withGroupRig(t, 1, 1, func(r *groupRig) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), 10*time.Minute)
		defer cancel()
		r.ctx = ctx
		r.makeQueue()
		r.produce(3, 3)
		var seen numberLog
		wait := r.work(queueOptions(1), seen.forward)
		time.Sleep(5 * time.Second)
		for range 6 {
			r.Stop(1)
			r.Restart()
			time.Sleep(20 * time.Second)
		}
		r.Net.Cut(r.Addrs()[0]) // which ends the locks, and at the limit would make dead letters
		time.Sleep(time.Minute)
		r.createTopic("out", 1)
		wait()
		r.equal("dead letters", len(r.deadLetters()), 0)
		r.wantOnce(r.emitted())
	})
}
