package client_test

import (
	"context"
	"fmt"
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

func (r *groupRig) makeQueue(settings ...string) {
	var change client.GroupChange
	for _, s := range append(settings, "dead.letters=true") { // any setting makes a queue
		key, value, _ := strings.Cut(s, "=")
		change.Set = append(change.Set, wire.Setting{Key: "share." + key, Value: value})
	}
	r.ok(r.c.Operator().AlterGroup(r.ctx, "g", change))
}

func queueOptions(workers int) client.HandlerOptions {
	return client.HandlerOptions{Workers: workers, Group: "g", Topics: []string{"t"}, Range: client.Range{To: client.End()}}
}

// work starts a worker, and returns what waits for its success.
func (r *groupRig) work(o client.HandlerOptions, h client.Handler) (wait func()) {
	c, _ := r.newClient()
	done := make(chan error, 1)
	go func() { done <- c.Handle(r.ctx, o, h) }()
	return func() {
		r.t.Helper()
		r.ok(<-done)
	}
}

// slowly logs the start of each record, and takes d for it.
func (l *numberLog) slowly(d time.Duration) client.Handler {
	return func(ctx context.Context, record client.Delivery) error {
		l.add(numberIn(record.Value))
		time.Sleep(d)
		return ctx.Err()
	}
}

func (r *groupRig) wantOnce(l *numberLog) {
	r.t.Helper()
	r.equal("runs and records", []int{len(l.all()), len(l.firsts())}, []int{r.produced, r.produced})
}

func TestQueueFailuresAndRedrives(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.makeQueue("order=key", "delivery.count.limit=2", "backoff.ms=1s")
		r.produce(3, 1)
		var events []string
		o := queueOptions(4)
		o.OnFailure = func(f client.Failure) {
			events = append(events, fmt.Sprint(f.Offset, f.Attempt, f.DeadLetter, f.RetryAfter))
		}
		r.work(o, func(_ context.Context, d client.Delivery) error {
			return []error{nil, fmt.Errorf("attempt %d", d.Attempt), client.Permanent(fmt.Errorf("never"))}[d.Offset]
		})()
		for _, l := range r.deadLetters() {
			events = append(events, l.Reason)
		}
		_, err := r.c.Redrive(r.ctx, "g", client.RedriveOptions{})
		r.ok(err)
		r.work(o, func(_ context.Context, d client.Delivery) error {
			events = append(events, fmt.Sprintf("%s@%d=%s %d %d %v", d.Topic, d.Offset, d.Value, d.Attempt, d.Redrives, d.Headers))
			return nil
		})()
		r.equal("events", events, []string{"1 1 false 1s", "1 2 true 0s", "2 1 true 0s", "attempt 2", "never", "t@1=1 1 1 []", "t@2=2 1 1 []"})
	})
}

func TestQueueInStrictOrder(t *testing.T) {
	withGroupRig(t, 3, 3, func(r *groupRig) {
		r.makeQueue("order=strict")
		r.produce(12, 3)
		var seen numberLog
		handle := func(ctx context.Context, d client.Delivery) error {
			if numberIn(d.Value) == 3 && d.Redrives == 0 {
				return client.Permanent(errDeclined)
			}
			return seen.slowly(time.Second)(ctx, d)
		}
		r.work(queueOptions(4), handle)()
		r.equal("handled", slices.Sorted(slices.Values(seen.all())), []int{0, 1, 2, 4, 5, 7, 8, 10, 11})
		_, err := r.c.Redrive(r.ctx, "g", client.RedriveOptions{})
		r.ok(err)
		r.work(queueOptions(4), handle)()
		r.equal("after the redrive", seen.all()[9:], []int{3, 6, 9})
	})
}

func TestStrictQueueEndsBesideAddedPartitionsAndProducers(t *testing.T) {
	withGroupRig(t, 3, 1, func(r *groupRig) {
		r.makeQueue("order=strict")
		o := queueOptions(4)
		r.produce(10, 10)
		r.work(o, func(context.Context, client.Delivery) error { return client.Permanent(errDeclined) })()
		r.ok(r.c.AddPartitions(r.ctx, o.Topics[0], 3, false))
		r.produce(10, 10)

		p, err := r.c.NewProducer(client.ProducerOptions{})
		r.ok(err)
		another := func(ctx context.Context, d client.Delivery) error {
			if d.Key != nil {
				t.Errorf("key %s has passed its letter", d.Key)
			}
			time.Sleep(100 * time.Millisecond)
			_, err := p.Produce(ctx, client.Record{Topic: o.Topics[0], Pinned: true})
			return err
		}
		r.ok(another(r.ctx, client.Delivery{}))
		r.work(o, another)()

		_, err = r.c.Redrive(r.ctx, "g", client.RedriveOptions{})
		r.ok(err)
		var seen numberLog
		r.work(o, func(ctx context.Context, d client.Delivery) error {
			if d.Key == nil {
				return nil
			}
			return seen.handle(ctx, d)
		})()
		r.wantOnce(&seen)
		for n := range 10 {
			r.equal("in order", slices.Index(seen.all(), n) < slices.Index(seen.all(), n+10), true)
		}
	})
}

func TestQueueDoesNotEndBeforeADiscardTakesEffect(t *testing.T) {
	testenv.Medium(t)
	withGroupRig(t, 3, 3, func(r *groupRig) {
		r.makeQueue("order=strict")
		r.produce(40, 20)
		r.work(queueOptions(4), func(context.Context, client.Delivery) error { return client.Permanent(errDeclined) })()
		time.Sleep(time.Minute)
		_, err := r.c.Redrive(r.ctx, "g", client.RedriveOptions{Discard: true})
		r.ok(err)
		var seen numberLog
		r.work(queueOptions(4), seen.handle)()
		r.equal("handled", len(seen.all()), 20)
	})
}

func TestQueueKeepsItsName(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.makeQueue()
		_, err := r.poll(r.member(r.c, groupOptions()))
		r.fails(err, wire.CodeInconsistentProtocol)
		o := queueOptions(1)
		o.Retry.Delays = []time.Duration{time.Second}
		r.fails(r.c.Handle(r.ctx, o, decline), wire.CodeInvalidRequest)
		r.work(queueOptions(1), decline)()
	})
}

func TestShareSettingsLeaveAConsumerGroupAlone(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		var seen numberLog
		for range 2 {
			r.produce(2, 1)
			r.work(client.HandlerOptions{GroupOptions: untilEnd()}, seen.handle)()
			r.makeQueue()
			r.Stop(1)
			r.Restart(1)
		}
		r.wantOnce(&seen)
	})
}

func TestQueueJobsOutlastLocksAndAFailover(t *testing.T) {
	testenv.Medium(t)
	for _, order := range []string{"none", "key", "strict"} {
		for node := 1; node <= 3; node++ {
			t.Run(fmt.Sprint(order, node), func(t *testing.T) {
				withGroupRig(t, 3, 3, func(r *groupRig) {
					r.makeQueue("order="+order, "record.lock.duration.ms=15000")
					r.produce(16, 8)
					var seen numberLog
					first := r.work(queueOptions(8), seen.slowly(20*time.Second))
					time.Sleep(3 * time.Second)
					second := r.work(queueOptions(2), seen.slowly(20*time.Second)) // takes partitions from the first
					time.Sleep(8 * time.Second)
					r.Isolate(node)
					r.Kill(node)
					first()
					second()
					r.wantOnce(&seen)
					if order != "none" {
						r.wantKeyOrder(seen.all(), 8)
					}
				})
			})
		}
	}
}

func TestQueueWorkerGivesBackItsBuffer(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.makeQueue("delivery.count.limit=1")
		r.produce(400, 400)
		var seen numberLog
		stuck, resume := make(chan struct{}), make(chan struct{})
		first := r.work(queueOptions(1), func(ctx context.Context, d client.Delivery) error {
			if d.Offset == 200 {
				close(stuck)
				<-resume
			}
			return seen.handle(ctx, d)
		})
		<-stuck
		second := r.work(queueOptions(1), seen.handle)
		time.Sleep(5 * time.Second)
		handled := len(seen.all())
		close(resume)
		first()
		second()
		r.equal("handled beside the slow record", handled, 399)
		r.wantOnce(&seen)
	})
}

func TestQueueWorkerServesItsLeadersInTurn(t *testing.T) {
	withGroupRig(t, 3, 3, func(r *groupRig) {
		r.makeQueue("delivery.count.limit=1")
		var partitions numberLog
		ctx, cancel := context.WithTimeout(r.ctx, 30*time.Second)
		defer cancel()
		time.AfterFunc(10*time.Second, func() { r.produce(45, 45) }) // by then the only member has all leaders
		o := queueOptions(1)
		o.Range = client.Range{}
		r.fails(r.c.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
			partitions.add(int(d.Partition))
			time.Sleep(300 * time.Millisecond)
			return nil
		}), context.DeadlineExceeded)
		r.equal("runs", len(partitions.all()), 45)
		r.equal("the first partitions", slices.Compact(slices.Sorted(slices.Values(partitions.all()[:8]))), []int{0, 1, 2})
	})
}

func TestQueueHungHandlerLosesItsLock(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.makeQueue("order=key", "record.lock.duration.ms=1000", "delivery.count.limit=1")
		r.produce(2, 1)
		var running sync.Mutex
		var failures, overlaps atomic.Int32
		o := queueOptions(2)
		o.ProcessTimeout, o.OnFailure = 2*time.Second, func(client.Failure) { failures.Add(1) }
		r.work(o, func(_ context.Context, d client.Delivery) error {
			if !running.TryLock() {
				overlaps.Add(1)
				return nil
			}
			defer running.Unlock()
			if d.Offset == 0 {
				time.Sleep(8 * time.Second)
			}
			return nil
		})()
		r.equal("failures, overlaps and letters", []any{failures.Load(), overlaps.Load(), len(r.deadLetters())}, []int{1, 0, 1})
	})
}

func TestQueueLostLockCancelsTheHandler(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.makeQueue("order=key", "record.lock.duration.ms=2000")
		r.produce(1, 1)
		c, sever := r.newClient()
		started, done := make(chan context.Context), make(chan error)
		go func() {
			done <- c.Handle(r.ctx, queueOptions(1), func(ctx context.Context, _ client.Delivery) error {
				started <- ctx
				<-ctx.Done()
				return ctx.Err()
			})
		}()
		first := <-started
		sever()
		var atTakeover error
		r.work(queueOptions(1), func(context.Context, client.Delivery) error {
			atTakeover = first.Err()
			return nil
		})()
		c.Close()
		r.fails(<-done, client.ErrClosed)
		r.fails(atTakeover, context.Canceled)
	})
}

func TestQueueStopCostsNoAttempt(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.makeQueue("delivery.count.limit=1")
		r.produce(200, 200)
		var seen numberLog
		ctx, stop := context.WithCancel(r.ctx)
		defer stop()
		r.fails(r.c.Handle(ctx, queueOptions(1), func(ctx context.Context, d client.Delivery) error {
			if d.Offset == 100 {
				stop()
				return ctx.Err()
			}
			return seen.handle(ctx, d)
		}), context.Canceled)
		r.equal("members and lag", []any{len(r.describe().Members), r.lag()}, []int{0, 100})
		r.work(queueOptions(1), seen.handle)()
		r.wantOnce(&seen)
	})
}

// After a quiet while its polls are long, and must delay neither a record, a new leader nor the stop.
func TestIdleQueueWorkerStaysResponsive(t *testing.T) {
	withGroupRig(t, 3, 1, func(r *groupRig) {
		r.makeQueue("order=strict")
		ctx, stop := context.WithCancel(r.ctx)
		defer stop()
		handled, ended := make(chan client.Delivery), make(chan error)
		o := queueOptions(1)
		o.Range = client.Range{}
		go func() {
			ended <- r.c.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
				handled <- d
				return nil
			})
		}()
		promptly := func(what string, limit time.Duration, step func()) {
			t.Helper()
			time.Sleep(40 * time.Second)
			began := time.Now()
			if step(); time.Since(began) > limit {
				t.Errorf("%s took %v", what, time.Since(began))
			}
		}
		deliver := func() {
			r.produce(1, 1)
			r.equal("attempt", (<-handled).Attempt, 1)
		}
		promptly("a record", 100*time.Millisecond, deliver)
		promptly("a transfer", time.Second, func() {
			topics, err := r.c.DescribeTopics(r.ctx, "t")
			r.ok(err)
			r.ok(r.c.TransferLeader(r.ctx, wire.PartitionID{Topic: topics[0].ID}, topics[0].Partitions[0].Leader%3+1))
			deliver()
		})
		promptly("the stop", 200*time.Millisecond, func() {
			stop()
			r.fails(<-ended, context.Canceled)
		})
	})
}
