package measure

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// A Sender starts one write and calls done once, from any goroutine, with its outcome.
type Sender func(done func(error))

// Latencies are sorted, and not empty.
type Latencies []time.Duration

// Percentile returns the longest for 100.
func (l Latencies) Percentile(p int) time.Duration { return l[min(len(l)*p/100, len(l)-1)] }

// Pace sends records at a fixed rate per second. Each latency counts from when
// the record was due, so a sender that blocks hides nothing. The first second,
// which connects, is left out: records must exceed rate.
func Pace(ctx context.Context, records, rate int, send Sender) (Latencies, error) {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	var acked atomic.Int64
	all, start := make(Latencies, records), time.Now()
	for i := 0; i < records && ctx.Err() == nil; i++ {
		due := start.Add(time.Duration(i) * time.Second / time.Duration(rate))
		time.Sleep(time.Until(due))
		send(func(err error) {
			if all[i] = time.Since(due); err != nil || acked.Add(1) == int64(records) {
				end(err)
			}
		})
	}
	if <-ctx.Done(); acked.Load() < int64(records) {
		return nil, context.Cause(ctx)
	}
	slices.Sort(all[rate:])
	return all[rate:], nil
}
