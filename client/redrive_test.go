package client_test

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// identities returns the position, time and value of each letter.
func (r *groupRig) identities(but ...int) (all []string) {
	for _, l := range r.deadLetters() {
		if n := numberIn(l.Value[:min(len(l.Value), 2)]); len(but) == 0 || n%but[0] != but[1] {
			all = append(all, fmt.Sprint(l.Position, l.StoredAt, l.Offset, len(l.Headers) > 0 && l.Reason != "", n))
		}
	}
	return all
}

func TestLettersKeepTheirIdentity(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		o := client.HandlerOptions{GroupOptions: untilEnd()}
		r.produce(40, 4)
		r.ok(r.c.Handle(r.ctx, o, decline))
		_, err := r.producer.Produce(r.ctx, client.Record{Topic: wire.DeadLetterTopic("g"), Value: []byte("41")}) // without an envelope
		r.ok(err)
		want := r.identities(2, 0)
		time.Sleep(time.Second)

		// Each interrupt leaves the oldest letters at the end of the log.
		even := client.RedriveOptions{Discard: true, Rate: 10, Filter: func(l *client.DeadLetter) bool { return numberIn(l.Value)%2 == 0 }}
		for range 2 {
			ctx, cancel := context.WithTimeout(r.ctx, 550*time.Millisecond)
			done, err := r.c.Redrive(ctx, "g", even)
			cancel()
			r.fails(err, context.DeadlineExceeded)
			r.equal("some were discarded", done.Moved > 0, true)
			r.equal("after an interrupt", r.identities(2, 0), want)
		}
		_, err = r.c.Redrive(r.ctx, "g", even)
		r.ok(err)
		r.equal("in the end", r.identities(), want)

		// A letter that fails again is a new one.
		first := r.deadLetters()[0]
		done, err := r.c.Redrive(r.ctx, "g", client.RedriveOptions{Filter: func(l *client.DeadLetter) bool { return l.Position == first.Position || l.Reason == "" }})
		r.ok(err)
		r.equal("moved and held", []any{done.Moved, done.Causes()}, "[1 1 without a record to deliver]")
		r.ok(r.c.Handle(r.ctx, o, decline))
		letters := r.deadLetters()
		last := letters[len(letters)-1]
		r.equal("the newest", []any{last.Offset, last.Position > letters[len(letters)-2].Position, last.StoredAt > first.StoredAt, len(last.Headers)}, []any{first.Offset, true, true, 0})
	})
}

func TestLettersAreOrderedBeyondMemory(t *testing.T) {
	testenv.Medium(t)
	withGroupRig(t, 1, 1, func(r *groupRig) {
		const count = 100
		for n := range count {
			_, err := r.producer.Produce(r.ctx, client.Record{Topic: "t", Value: fmt.Appendf(nil, "%02d%s", n, bytes.Repeat([]byte("x"), 900<<10))})
			r.ok(err)
		}
		r.ok(r.c.Handle(r.ctx, client.HandlerOptions{GroupOptions: untilEnd()}, decline))
		want := r.identities(count, 0)
		ctx, cancel := context.WithCancel(r.ctx)
		_, err := r.c.Redrive(ctx, "g", client.RedriveOptions{Discard: true, Filter: func(l *client.DeadLetter) bool {
			if l.Offset == 15 { // after the first transaction
				cancel()
			}
			return l.Offset == 0
		}})
		r.fails(err, context.Canceled)
		r.equal("letters", r.identities(), want)
	})
}

func TestRedriveEdits(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		o := client.HandlerOptions{GroupOptions: untilEnd(), Retry: client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{time.Second}}}
		r.produce(4, 4)
		r.ok(r.c.Handle(r.ctx, o, decline))
		calls := 0
		edit := client.RedriveOptions{DryRun: true, Edit: func(_ context.Context, l *client.DeadLetter) ([]byte, error) {
			calls++
			return [][]byte{[]byte("fixed"), l.Value, nil, make([]byte, 9<<20)}[l.Offset], map[wire.Offset]error{2: errDeclined}[l.Offset]
		}}
		for _, edit.DryRun = range []bool{true, false} {
			calls = 0
			done, err := r.c.Redrive(r.ctx, "g", edit)
			r.ok(err)
			r.equal("calls, moved, edited, causes", []any{calls, done.Moved, done.Edited, done.Causes()}, "[4 2 1 2 whose edit has failed]")
		}
		seen := map[string]bool{}
		r.ok(r.c.Handle(r.ctx, o, func(_ context.Context, d client.Delivery) error {
			seen[fmt.Sprint(d.Offset, " ", string(d.Value), " ", d.Edited, " ", d.Attempt)] = true
			return errDeclined
		}))
		r.equal("deliveries", seen, "map[0 fixed true 1:true 0 fixed true 2:true 1 1 false 1:true 1 1 false 2:true]")
		for _, l := range r.deadLetters() {
			r.equal(fmt.Sprint("letter ", l.Offset, " is edited"), l.Edited, l.Offset == 0)
		}
	})
}

func TestFinishedRetriesAreDeleted(t *testing.T) {
	for _, mode := range []client.RetryMode{client.RetryOrdered, client.RetryDelayed} {
		for _, stopsEarly := range []bool{false, true} {
			withGroupRig(t, 1, 1, func(r *groupRig) {
				r.produce(6, 2)
				o := client.HandlerOptions{Group: "g", Topics: []string{"t"}, Retry: client.RetryPolicy{Mode: mode, Delays: []time.Duration{time.Second, 5 * time.Second}}}
				var handled atomic.Int64
				ctx, cancel := context.WithCancel(r.ctx)
				defer cancel()
				ended := make(chan error)
				go func() {
					ended <- r.c.Handle(ctx, o, func(_ context.Context, d client.Delivery) error {
						if d.Offset == 0 && d.Attempt < 3 {
							return errDeclined
						}
						handled.Add(1)
						return nil
					})
				}()
				stop := func() { cancel(); <-ended }
				time.Sleep(20 * time.Second)
				if stopsEarly {
					stop()
				} else {
					defer stop()
					time.Sleep(time.Minute)
				}
				start, err := r.c.Offset(r.ctx, wire.RetryTopic("g", "t"), 0, client.Start())
				r.ok(err)
				end, err := r.c.Offset(r.ctx, wire.RetryTopic("g", "t"), 0, client.End())
				r.ok(err)
				r.equal("handled, retries written, left", []any{handled.Load(), end.Offset > 0, end.Offset - start.Offset}, "[6 true 0]")
			})
		}
	}
}
