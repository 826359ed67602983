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

// With no last attempt, only smaller batches can part the bad record from the good ones.
func TestBatchesThatKeepFailingShrink(t *testing.T) {
	const records, bad = 300, 150
	run := func(r *groupRig, o client.HandlerOptions, aloneFrom int) {
		r.produce(records, records)
		ctx, stop := context.WithCancel(r.ctx)
		defer stop()
		var seen numberLog
		var failures atomic.Int64
		r.fails(r.c.HandleBatch(ctx, o, func(_ context.Context, batch []client.Delivery) []error {
			time.Sleep(time.Millisecond) // else a queue's fetches race with the calls, and luck decides which records share one
			i := slices.IndexFunc(batch, func(d client.Delivery) bool { return d.Offset == bad })
			if i >= 0 && batch[i].Attempt <= 12 {
				if failures.Add(1); batch[i].Attempt >= aloneFrom && len(batch) > 1 {
					r.t.Errorf("attempt %d is made with %d records", batch[i].Attempt, len(batch))
				}
				return slices.Repeat([]error{errDeclined}, len(batch))
			}
			for _, d := range batch {
				seen.add(numberIn(d.Value))
			}
			if len(seen.all()) == records {
				stop()
			}
			return nil
		}), context.Canceled)
		r.wantOnce(&seen)
		r.equal("failed calls", failures.Load(), 12)
	}
	for name, mode := range map[string]client.RetryMode{"in place": client.RetryInPlace, "delayed": client.RetryDelayed, "ordered": client.RetryOrdered} {
		for _, retry := range []client.RetryPolicy{
			{Mode: mode, Delays: []time.Duration{time.Second}, Forever: true},
			{Mode: mode, Delays: make([]time.Duration, 20)},
		} {
			t.Run(fmt.Sprint(name, ", forever ", retry.Forever), func(t *testing.T) {
				withGroupRig(t, 1, 1, func(r *groupRig) { run(r, client.HandlerOptions{GroupOptions: groupOptions(), Retry: retry}, 5) })
			})
		}
	}
	t.Run("queue", func(t *testing.T) {
		withGroupRig(t, 1, 1, func(r *groupRig) {
			r.makeQueue("delivery.count.limit=0")
			run(r, queueOptions(1), 12) // its batches grow sooner
		})
	})
}

func TestBatchesGrowAgainAfterAnOutage(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(2000, 2000)
		var seen numberLog
		calls := 0
		retry := client.RetryPolicy{Mode: client.RetryDelayed, Delays: []time.Duration{time.Second}, Forever: true}
		o := client.HandlerOptions{GroupOptions: untilEnd(), Retry: retry}
		r.ok(r.c.HandleBatch(r.ctx, o, func(_ context.Context, batch []client.Delivery) []error {
			if slices.ContainsFunc(batch, func(d client.Delivery) bool { return d.Attempt < 6 }) {
				return slices.Repeat([]error{errDeclined}, len(batch))
			}
			calls++
			for _, d := range batch {
				seen.add(numberIn(d.Value))
			}
			return nil
		}))
		r.wantOnce(&seen)
		r.equal("few calls", calls <= 200, true)
	})
}
