package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

var errDeclined = errors.New("declined")

func decline(context.Context, client.Delivery) error { return errDeclined }

func (l *numberLog) handle(_ context.Context, d client.Delivery) error {
	l.add(numberIn(d.Value))
	return nil
}

func (r *groupRig) deadLetters() (letters []*client.DeadLetter) {
	for l, err := range r.c.DeadLetters(r.ctx, "g") {
		r.ok(err)
		letters = append(letters, l)
	}
	return letters
}

func (r *groupRig) wantKeyOrder(numbers []int, keys int) {
	r.t.Helper()
	last := map[int]int{}
	for _, n := range numbers {
		if n < last[n%keys] {
			r.t.Fatalf("record %d was handled after %d", n, last[n%keys])
		}
		last[n%keys] = n
	}
}

func TestHandlerRetryModes(t *testing.T) {
	for mode, order := range map[client.RetryMode]string{client.RetryInPlace: "[0 1 2 3 4]", client.RetryDelayed: "[1 2 3 4 0]", client.RetryOrdered: "[1 3 0 2 4]"} {
		withGroupRig(t, 1, 1, func(r *groupRig) {
			r.produce(6, 2)
			var seen numberLog
			var times []time.Time
			delays := []time.Duration{time.Second, 2 * time.Second}
			o := client.HandlerOptions{GroupOptions: untilEnd(), Retry: client.RetryPolicy{Mode: mode, Delays: delays}}
			r.ok(r.c.Handle(r.ctx, o, func(ctx context.Context, d client.Delivery) error {
				if d.Offset == 0 {
					times = append(times, time.Now())
				}
				if d.Offset == 0 && d.Attempt < 3 || d.Offset == 5 {
					return errDeclined
				}
				return seen.handle(ctx, d)
			}))
			r.equal(fmt.Sprint("order in mode ", mode), seen.all(), order)
			r.equal("waited long enough", times[1].Sub(times[0]) >= delays[0] && times[2].Sub(times[1]) >= delays[1], true)
			letters := r.deadLetters()
			r.equal("dead letters", []any{len(letters), letters[0].Topic, letters[0].Offset, letters[0].Attempt, letters[0].Reason}, "[1 t 5 3 declined]")
			r.equal("lag", r.lag(), 0)
		})
	}
}

func TestHandlerKindsOfFailure(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(4, 1)
		o := client.HandlerOptions{GroupOptions: untilEnd(), Retry: client.RetryPolicy{Delays: []time.Duration{0}}, Timeout: time.Second}
		r.ok(r.c.Handle(r.ctx, o, func(ctx context.Context, d client.Delivery) error {
			switch d.Offset {
			case 0:
				return fmt.Errorf("card: %w", client.Permanent(errDeclined))
			case 1:
				panic("boom")
			case 2:
				runtime.Goexit()
			}
			<-ctx.Done()
			return ctx.Err()
		}))
		var got []any
		for _, l := range r.deadLetters() {
			got = append(got, l.Attempt, l.Reason)
		}
		r.equal("dead letters", got, "[1 card: declined 2 panic: boom 2 the handler's goroutine exited 2 context deadline exceeded]")
	})
}

func TestHandlerCommitsStopAtUnfinishedRecord(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(1000, 100)
		var seen numberLog
		ctx, cancel := context.WithTimeout(r.ctx, 3*time.Second) // one worker would need 10 s
		defer cancel()
		r.fails(r.c.Handle(ctx, client.HandlerOptions{GroupOptions: groupOptions(), Workers: 64}, func(ctx context.Context, d client.Delivery) error {
			if d.Offset == 750 {
				<-ctx.Done()
				return ctx.Err()
			}
			time.Sleep(time.Duration(d.Offset%21) * time.Millisecond)
			return seen.handle(ctx, d)
		}), context.DeadlineExceeded)
		r.wantKeyOrder(seen.all(), 100)
		r.equal("handled, lag, dead letters", []any{len(seen.all()), r.lag(), len(r.deadLetters())}, "[997 250 0]")
	})
}

// One key always fails and others fail at times, while members come and crash.
func TestHandlerKeepsKeyOrderThroughCrashes(t *testing.T) {
	withGroupRig(t, 3, 3, func(r *groupRig) {
		const keys = 21
		var seen numberLog
		handler := func(ctx context.Context, d client.Delivery) error {
			time.Sleep(5 * time.Millisecond)
			if n := numberIn(d.Value); n%keys == 0 || n%10 == 3 && d.Attempt < 3 {
				return errDeclined
			}
			return seen.handle(ctx, d)
		}
		o := client.HandlerOptions{GroupOptions: groupOptions(), Workers: 4,
			Retry: client.RetryPolicy{Mode: client.RetryOrdered, Delays: []time.Duration{100 * time.Millisecond, 300 * time.Millisecond}}}
		for round := range 5 {
			c, crash := r.newClient()
			ctx, stop := context.WithCancel(r.ctx)
			go c.Handle(ctx, o, handler)
			if round == 2 {
				r.Kill(int(r.describe().Coordinator))
			}
			time.AfterFunc(700*time.Millisecond, func() {
				if round >= 3 {
					crash()
				}
				stop()
			})
			for range 4 {
				r.produce(keys, keys)
				time.Sleep(110 * time.Millisecond)
			}
		}
		time.Sleep(time.Second)
		o.GroupOptions = untilEnd()
		r.ok(r.c.Handle(r.ctx, o, handler))
		r.wantKeyOrder(seen.firsts(), keys)
		r.equal("handled", len(seen.firsts()), 20*(keys-1))
		letters := r.deadLetters()
		r.equal("dead letters", len(letters), 20)
		for i, l := range letters {
			r.equal("dead letter", numberIn(l.Value), i*keys)
		}
	})
}

// A coordinator fences all its producers after a power cut.
func TestHandlerOutlivesItsTransactionalID(t *testing.T) {
	for _, mode := range []client.RetryMode{client.RetryInPlace, client.RetryDelayed, client.RetryOrdered} {
		withGroupRig(t, 1, 1, func(r *groupRig) {
			ctx, stop := context.WithCancel(r.ctx)
			defer stop()
			o := client.HandlerOptions{GroupOptions: groupOptions(), Retry: client.RetryPolicy{Mode: mode, Delays: []time.Duration{time.Millisecond}}}
			done := make(chan error, 1)
			go func() { done <- r.c.Handle(ctx, o, decline) }()
			for range 3 {
				r.produce(2, 1)
				time.Sleep(5 * time.Second)
				txns, err := r.c.ListTxns(r.ctx, false)
				r.ok(err)
				r.equal("the handler has an id", len(txns) > 0, true)
				for _, txn := range txns {
					tx, err := r.c.NewTxnProducer(r.ctx, txn.Producer.TxnID, client.TxnOptions{})
					r.ok(err)
					tx.Close()
				}
			}
			stop()
			r.fails(<-done, context.Canceled)
			r.equal("dead letters, lag", []any{len(r.deadLetters()), r.lag()}, "[6 0]")
		})
	}
}

func TestHandlerFollowsAddedPartitions(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		var seen numberLog
		o := client.HandlerOptions{GroupOptions: groupOptions(), Retry: client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{0, time.Millisecond}}}
		go r.c.Handle(r.ctx, o, func(ctx context.Context, d client.Delivery) error {
			if d.Attempt < 3 {
				return errDeclined
			}
			return seen.handle(ctx, d)
		})
		for partitions := range int32(3) {
			r.produce(20, 20)
			r.Await("all records", func() bool { return len(seen.all()) == r.produced })
			r.ok(r.c.AddPartitions(r.ctx, "t", partitions+2, false))
		}
	})
}

func TestDeadLettersAreExact(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		records := []client.Record{
			{},
			{Key: []byte{}, Value: []byte{}, Headers: []wire.Header{{Key: []byte("teralog.reason")}, {Key: []byte("teralog.reason"), Value: []byte{}}}},
			{Key: []byte{0xff, 0}, Value: bytes.Repeat([]byte{0x80}, wire.DefaultMaxBatch-wire.HeaderSize-13)},
			{Headers: slices.Repeat([]wire.Header{{Key: []byte("h")}}, wire.MaxHeaders)},
			{Value: []byte("v"), Headers: []wire.Header{{Key: []byte("h"), Value: make([]byte, wire.MaxHeaderBytes-1)}}},
		}
		for i, record := range records {
			record.Topic, record.Time = "t", time.UnixMilli(int64(i))
			_, err := r.producer.Produce(r.ctx, record)
			r.ok(err)
		}
		checked := 0
		check := func(_ context.Context, d client.Delivery) error {
			want := records[d.Offset]
			if checked++; d.Time != int64(d.Offset) || !reflect.DeepEqual([]any{d.Key, d.Value, append([]wire.Header(nil), d.Headers...)}, []any{want.Key, want.Value, want.Headers}) {
				t.Errorf("record %d changed by attempt %d after %d redrives", d.Offset, d.Attempt, d.Redrives)
			}
			return errDeclined
		}
		o := client.HandlerOptions{GroupOptions: untilEnd(), Retry: client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{time.Millisecond}}}
		for _, want := range []client.RedriveResult{{Moved: 5}, {Held: 5, AtLimit: 5}} {
			r.ok(r.c.Handle(r.ctx, o, check))
			for _, l := range r.deadLetters() {
				check(r.ctx, l.Delivery)
			}
			got, err := r.c.Redrive(r.ctx, "g", client.RedriveOptions{MaxRedrives: 1})
			r.ok(err)
			r.equal("redrive", got, want)
		}
		r.equal("checks", checked, 2*3*len(records))
	})
}

func TestRedriveResumes(t *testing.T) {
	withGroupRig(t, 1, 2, func(r *groupRig) {
		r.produce(40, 4)
		o := client.HandlerOptions{GroupOptions: untilEnd()}
		r.ok(r.c.Handle(r.ctx, o, decline))
		even := client.RedriveOptions{Rate: 10, Filter: func(l *client.DeadLetter) bool { return numberIn(l.Value)%2 == 0 }}
		ctx, cancel := context.WithTimeout(r.ctx, 950*time.Millisecond)
		defer cancel()
		first, err := r.c.Redrive(ctx, "g", even)
		r.fails(err, context.DeadlineExceeded)
		r.equal("the rate was kept", first.Moved > 0 && first.Moved <= 10, true)
		_, err = r.c.Redrive(r.ctx, "g", even)
		r.ok(err)

		var seen, other numberLog
		r.ok(r.c.Handle(r.ctx, o, seen.handle))
		r.wantKeyOrder(seen.all(), 4)
		o.Group = "other group"
		r.ok(r.c.Handle(r.ctx, o, other.handle))
		r.equal("redriven, distinct, left, other group", []int{len(seen.all()), len(seen.firsts()), len(r.deadLetters()), len(other.all())}, "[20 20 20 40]")
	})
}

func TestLargestRecordBecomesADeadLetter(t *testing.T) {
	testenv.Long(t)
	if testing.Short() {
		t.Skip("moves 16 MiB records")
	}
	withGroupRig(t, 2, 1, func(r *groupRig) {
		r.ok(r.c.AlterTopic(r.ctx, "t", client.TopicChange{Set: []wire.Setting{{Key: "max.batch.bytes", Value: fmt.Sprint(wire.MaxBatchBytes)}}}))
		time.Sleep(time.Second) // for every broker to hear of it
		value := bytes.Repeat([]byte{7}, wire.MaxBatchBytes-wire.HeaderSize-12)
		r.fails(errorOf(r.producer.Produce(r.ctx, client.Record{Topic: "t", Value: value})), wire.CodeTooLarge)
		r.ok(errorOf(r.producer.Produce(r.ctx, client.Record{Topic: "t", Value: value[1:]})))
		o := client.HandlerOptions{GroupOptions: untilEnd(), Retry: client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{time.Millisecond}}}
		r.ok(r.c.Handle(r.ctx, o, func(context.Context, client.Delivery) error { return fmt.Errorf("%2000s", "a long reason") }))
		letters := r.deadLetters()
		r.equal("letters, attempts, intact", []any{len(letters), letters[0].Attempt, bytes.Equal(letters[0].Value, value[1:])}, "[1 2 true]")
	})
}
