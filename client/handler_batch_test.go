package client_test

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
)

// onGroupAndQueue runs a test with three attempts for each record, and order by key.
func onGroupAndQueue(t *testing.T, partitions int32, test func(*groupRig, client.HandlerOptions)) {
	t.Run("group", func(t *testing.T) {
		withGroupRig(t, 1, partitions, func(r *groupRig) {
			test(r, client.HandlerOptions{GroupOptions: untilEnd(), Retry: client.RetryPolicy{Delays: []time.Duration{0, 0}}})
		})
	})
	t.Run("queue", func(t *testing.T) {
		withGroupRig(t, 1, partitions, func(r *groupRig) {
			r.makeQueue("order=key", "delivery.count.limit=3")
			test(r, queueOptions(1))
		})
	})
}

func (r *groupRig) letterReasons() (reasons []string) {
	for _, l := range r.deadLetters() {
		reasons = append(reasons, fmt.Sprint(l.Offset, " ", l.Attempt, " ", l.Reason))
	}
	slices.Sort(reasons)
	return reasons
}

func TestBatchesKeepKeysApartAndInOrder(t *testing.T) {
	onGroupAndQueue(t, 2, func(r *groupRig, o client.HandlerOptions) {
		const keys = 200
		r.produce(2000, keys)
		var seen numberLog
		var calls atomic.Int64
		o.Workers, o.MaxBatch = 4, 25
		r.ok(r.c.HandleBatch(r.ctx, o, func(ctx context.Context, batch []client.Delivery) []error {
			calls.Add(1)
			distinct := map[string]bool{}
			time.Sleep(5 * time.Millisecond)
			for _, d := range batch {
				distinct[string(d.Key)] = true
				seen.add(numberIn(d.Value))
			}
			if len(distinct) != len(batch) || len(batch) > o.MaxBatch {
				t.Errorf("a batch of %d records has %d keys", len(batch), len(distinct))
			}
			return nil
		}))
		r.wantOnce(&seen)
		r.wantKeyOrder(seen.all(), keys)
		r.equal("few calls", calls.Load() <= 200, true)
	})
}

func TestBatchHasAnOutcomeForEachRecord(t *testing.T) {
	onGroupAndQueue(t, 1, func(r *groupRig, o client.HandlerOptions) {
		r.produce(4, 4)
		var seen numberLog
		r.ok(r.c.HandleBatch(r.ctx, o, func(_ context.Context, batch []client.Delivery) (outcomes []error) {
			for _, d := range batch {
				err := []error{nil, errDeclined, client.Permanent(errDeclined), errDeclined}[d.Offset]
				if d.Offset == 3 && d.Attempt == 2 {
					err = nil
				}
				seen.add(int(d.Offset))
				outcomes = append(outcomes, err)
			}
			return outcomes
		}))
		r.equal("attempts", slices.Sorted(slices.Values(seen.all())), "[0 1 1 1 2 3 3]")
		r.equal("dead letters", r.letterReasons(), "[1 3 declined 2 1 declined]")
	})
}

// Record 5 spoils each batch that it is in, which must neither accept it nor cost the other records.
func TestFailedBatchLosesNoRecord(t *testing.T) {
	for reason, spoil := range map[string]func([]client.Delivery) []error{
		"declined":    func(batch []client.Delivery) []error { return slices.Repeat([]error{errDeclined}, len(batch)) },
		"panic: boom": func([]client.Delivery) []error { panic("boom") },
		"the handler returned 2 outcomes for 1 records": func(batch []client.Delivery) []error { return make([]error, len(batch)+1) },
		"sorted": func(batch []client.Delivery) []error {
			slices.Reverse(batch)
			outcomes := make([]error, len(batch))
			outcomes[slices.IndexFunc(batch, func(d client.Delivery) bool { return d.Offset == 5 })] = fmt.Errorf("sorted")
			return outcomes
		},
	} {
		onGroupAndQueue(t, 1, func(r *groupRig, o client.HandlerOptions) {
			r.produce(20, 20)
			var seen numberLog
			r.ok(r.c.HandleBatch(r.ctx, o, func(_ context.Context, batch []client.Delivery) []error {
				if slices.ContainsFunc(batch, func(d client.Delivery) bool { return d.Offset == 5 }) {
					return spoil(batch)
				}
				for _, d := range batch {
					seen.add(int(d.Offset))
				}
				return nil
			}))
			r.equal("handled", len(seen.all()), 19)
			r.equal("dead letters", r.letterReasons(), []string{"5 3 " + reason})
		})
	}
}

func TestBatchOptionsAreChecked(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		o := client.HandlerOptions{GroupOptions: untilEnd(), MaxBatch: 2}
		r.equal("Handle", r.c.Handle(r.ctx, o, decline), "client: MaxBatch needs HandleBatch")
		r.equal("no handler", r.c.HandleBatch(r.ctx, o, nil), "client: the handler is nil")
		for _, o.MaxBatch = range []int{-1, 10_001} {
			err := r.c.HandleBatch(r.ctx, o, func(context.Context, []client.Delivery) []error { return nil })
			r.equal("out of range", err, "client: a handler's MaxBatch must be between 1 and 10000")
		}
	})
}
