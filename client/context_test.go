package client_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func endedContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

// The metadata is cached and the connections are open, so no call has to wait.
func TestEveryCallNoticesAnEndedContext(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(10, 1)
		g := r.member(r.c, groupOptions())
		_, err := r.poll(g)
		r.ok(err)
		r.ok(g.Commit(r.ctx))
		x, err := r.c.NewConsumer(client.ConsumerOptions{})
		r.ok(err)
		r.ok(x.Assign(r.ctx, "t", 0, client.Range{}))

		arguments := map[reflect.Type]any{
			reflect.TypeFor[context.Context](): endedContext(),
			reflect.TypeFor[string]():          "t",
			reflect.TypeFor[client.Position](): client.At(1),
			reflect.TypeFor[client.Range]():    client.Range{From: client.At(1)},
			reflect.TypeFor[client.Record]():   client.Record{Topic: "t"},
			reflect.TypeFor[[]client.Record](): []client.Record{{Topic: "t"}},

			reflect.TypeFor[client.DelayedRecord]():   client.DelayedRecord{Topic: "t"},
			reflect.TypeFor[[]client.DelayedRecord](): []client.DelayedRecord{{Topic: "t"}},
			reflect.TypeFor[client.LookupOptions]():   client.LookupOptions{Filter: wire.Filter{Key: []byte("0")}},
		}
		emptyInput := []string{"Apply", "CancelDelaysByKey", "MovePartitions", "Scan"} // these get nothing to do
		o := r.c.Operator()
		for _, receiver := range []any{r.c, o, o.Backups(), o.Mirrors(), r.producer, x, g} {
			for method, call := range reflect.ValueOf(receiver).Methods() {
				kind := call.Type()
				if kind.NumIn() == 0 || kind.In(0) != reflect.TypeFor[context.Context]() || kind.Out(kind.NumOut()-1) != reflect.TypeFor[error]() {
					continue
				}
				var in []reflect.Value
				for param := range kind.Ins() {
					if v, ok := arguments[param]; ok {
						in = append(in, reflect.ValueOf(v))
					} else if param.Kind() == reflect.Pointer {
						in = append(in, reflect.New(param.Elem()))
					} else {
						in = append(in, reflect.Zero(param))
					}
				}
				if kind.IsVariadic() {
					in = in[:len(in)-1]
				}
				// Some refuse these arguments first, so any error will do.
				if out := call.Call(in); out[len(out)-1].IsNil() && !slices.Contains(emptyInput, method.Name) {
					t.Errorf("%T.%s succeeds", receiver, method.Name)
				}
			}
		}
	})
}

// A Commit that has sent nothing must leave the transaction open to an Abort.
func TestTransactAbortsAfterItsContextEnds(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		tx, err := r.c.NewTxnProducer(r.ctx, "id", client.TxnOptions{})
		r.ok(err)
		ctx, cancel := context.WithCancel(r.ctx)
		defer cancel()
		err = tx.Transact(ctx, func() error {
			defer cancel()
			_, err := tx.Produce(ctx, client.Record{Topic: "t"})
			return errors.Join(err, tx.Flush(ctx))
		})
		r.fails(err, client.ErrTxnAbort)
		r.fails(err, context.Canceled)
		r.ok(tx.Begin())
	})
}

func TestDeadLettersStopWithTheirContext(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(5, 5)
		fail := func(context.Context, client.Delivery) error { return errors.New("no") }
		r.ok(r.c.Handle(r.ctx, client.HandlerOptions{GroupOptions: untilEnd()}, fail))
		ctx, cancel := context.WithCancel(r.ctx)
		defer cancel()
		var errs []error
		for _, err := range r.c.DeadLetters(ctx, "g") {
			cancel()
			errs = append(errs, err)
		}
		r.equal("results", errs, []error{nil, context.Canceled})
	})
}
