package scored

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	heapInterval    = 250 * time.Millisecond
	arrivalPatience = time.Minute // without the last record, after which it counts as missing
	fullSpeedBatch  = 1000
)

// A keyedBench schedules a time-out for each order, and cancels nine in ten by key.
type keyedBench struct {
	delayBench
	pending, rate, batch int64
	length               time.Duration

	ledger   *timeoutLedger
	window   atomic.Pointer[dueWindow]
	peakHeap atomic.Int64
}

// A dueWindow measures the records that are due between two Unix milliseconds, inclusive.
type dueWindow struct {
	from, to int64
	arrived  atomic.Int64
	lateness mem.Hist
}

func (k *keyedBench) steadyRecords() int64 { return max(int64(float64(k.rate)*k.length.Seconds()), 10) }
func (k *keyedBench) burstRecords() int64  { return max(k.pending/10, 1) }

// measure runs the parts while it checks every arrival and watches the heap.
func (k *keyedBench) measure(ctx context.Context, only string, d *loadgen.Display) ([]Score, error) {
	k.ledger = newTimeoutLedger(k.pending + k.steadyRecords() + k.burstRecords())
	x, err := k.Client.NewConsumer(client.ConsumerOptions{})
	if err != nil {
		return nil, err
	}
	defer x.Close()
	if err := x.AssignTopic(ctx, k.topic, client.Range{From: client.End()}); err != nil {
		return nil, err
	}
	var watchers sync.WaitGroup
	defer watchers.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	watchers.Go(func() { fail(k.receive(ctx, x)) })
	watchers.Go(func() { fail(k.watchHeap(ctx)) })
	scores, err := k.runParts(ctx, only, d)
	return scores, cmp.Or(context.Cause(ctx), err)
}

func (k *keyedBench) runParts(ctx context.Context, only string, d *loadgen.Display) (scores []Score, _ error) {
	d.Say("scheduling %s keyed records", loadgen.Thousands(k.pending))
	took, err := inBatches(ctx, k.pending, fullSpeedBatch, 0, func(n int) error { return k.scheduleKeys(ctx, n, k.randomDue) })
	if err == nil {
		err = k.awaitArrivals(ctx, time.Now())
	}
	if err != nil {
		return nil, err
	}
	scores = append(scores, k.heapScore("backlog", fmt.Sprintf("while %s were scheduled in %.1f s", loadgen.Thousands(k.pending), took.Seconds())))
	if only != "burst" {
		d.Say("scheduling %s records/s and cancelling nine in ten", loadgen.Thousands(k.rate))
		steady, err := k.steady(ctx)
		if err != nil {
			return nil, err
		}
		scores = append(scores, steady...)
	}
	if only == "steady" {
		return scores, nil
	}
	d.Say("releasing %s records together", loadgen.Thousands(k.burstRecords()))
	burst, err := k.burst(ctx, 2*delayLead+took/5) // twice what a tenth of the backlog took
	return append(scores, burst...), err
}

// randomDue draws an exponential delay. That has no memory, so a tenth of the rate keeps
// falling due, however long the backlog took to schedule and whichever records are cancelled.
func (k *keyedBench) randomDue(now time.Time) time.Time {
	seconds := rand.ExpFloat64() * float64(k.pending) / (float64(k.rate) / 10)
	return now.Add(delayLead + time.Duration(min(seconds, wire.MaxDelay.Seconds()/2)*1e9))
}

func (k *keyedBench) steady(ctx context.Context) ([]Score, error) {
	before, err := k.Metrics(ctx)
	if err != nil {
		return nil, err
	}
	n, began := k.steadyRecords(), time.Now()
	w := &dueWindow{from: began.UnixMilli(), to: began.Add(k.length).UnixMilli()}
	k.window.Store(w)
	var cancelled atomic.Int64
	var took [2]time.Duration
	errs := task.Parallel(len(took), func(i int) (err error) {
		if i == 0 {
			took[i], err = inBatches(ctx, n, k.batch, k.length, func(n int) error { return k.scheduleKeys(ctx, n, k.randomDue) })
		} else {
			took[i], err = inBatches(ctx, n*9/10, k.batch, k.length, func(n int) error { return k.cancelKeys(ctx, n, &cancelled) })
		}
		return err
	})
	if err := cmp.Or(errs...); err != nil {
		return nil, err
	}
	after, err := k.Metrics(ctx)
	if err = cmp.Or(err, k.awaitArrivals(ctx, time.Now())); err != nil {
		return nil, err
	}
	const cpu = "process_cpu_seconds_total"
	rate, backlog := float64(k.rate), loadgen.Thousands(int64(after["teralog_delay_pending_records"]))+" pending at the end"
	return []Score{
		AtLeast("steady: scheduled", float64(n)/took[0].Seconds(), 0.99*rate, "records/s", backlog),
		AtLeast("steady: cancelled by key", float64(cancelled.Load())/took[1].Seconds(), 0.99*0.9*rate, "records/s", fmt.Sprintf("%d random keys a call", k.batch)),
		AtLeast("steady: delivered", float64(w.arrived.Load())/k.length.Seconds(), 0.9*0.1*rate, "records/s", "all that fell due: about a tenth"),
		latenessScore("steady: lateness P99", &w.lateness, 100),
		k.heapScore("steady", "of any broker; garbage included"),
		AtMost("steady: CPU per record", (after[cpu]-before[cpu])*1e6/float64(n), 100, "µs", "all brokers, per scheduled record; compare with a tenth of --pending"),
	}, nil
}

func (k *keyedBench) burst(ctx context.Context, lead time.Duration) ([]Score, error) {
	n, at := k.burstRecords(), time.Now().Add(lead)
	w := &dueWindow{from: at.UnixMilli(), to: at.UnixMilli()}
	k.window.Store(w)
	together := func(time.Time) time.Time { return at }
	took, err := inBatches(ctx, n, fullSpeedBatch, 0, func(n int) error { return k.scheduleKeys(ctx, n, together) })
	if err == nil {
		err = k.awaitArrivals(ctx, at)
	}
	if err != nil {
		return nil, err
	}
	note := loadgen.Thousands(n) + " due together, until the last arrives"
	if took > lead {
		note += "; too low, since scheduling ended after the due time"
	}
	return []Score{
		AtLeast("burst: delivered", float64(n)*1e9/float64(max(w.lateness.Max(), 1)), 200_000, "records/s", note),
		k.heapScore("burst", "beside the backlog"),
	}, nil
}

// inBatches spreads concurrent calls of send, for n records in all, over length. It takes at least that long.
func inBatches(ctx context.Context, n, batch int64, length time.Duration, send func(n int) error) (took time.Duration, _ error) {
	var next atomic.Int64
	began := time.Now()
	errs := task.Parallel(delayWriters, func(int) error {
		for first := next.Add(batch) - batch; first < n; first = next.Add(batch) - batch {
			host.Pause(ctx, time.Duration(float64(first)/float64(n)*float64(length))-time.Since(began))
			if err := send(int(min(batch, n-first))); err != nil {
				next.Store(n)
				return err
			}
		}
		return nil
	})
	if err := cmp.Or(errs...); err != nil {
		return 0, err
	}
	host.Pause(ctx, length-time.Since(began))
	return time.Since(began), nil
}

func timeoutKey(i int) []byte { return fmt.Appendf(nil, "order-%010d", i) }

// scheduleKeys schedules n new records. A value begins with the record's number.
func (k *keyedBench) scheduleKeys(ctx context.Context, n int, due func(now time.Time) time.Time) error {
	now, times := time.Now(), make([]int64, n)
	for i := range times {
		times[i] = due(now).UnixMilli()
	}
	first := k.ledger.add(times)
	records, values := make([]client.DelayedRecord, n), make([]byte, n*delayValueBytes)
	for i := range records {
		value := values[i*delayValueBytes:][:delayValueBytes]
		binary.LittleEndian.PutUint64(value, uint64(first+i))
		records[i].Record = client.Record{Topic: k.topic, Key: timeoutKey(first + i), Value: value, Time: now}
		records[i].At = time.UnixMilli(times[i])
	}
	if _, err := k.p.ScheduleAll(ctx, records); err != nil {
		return err
	}
	k.ledger.acknowledge(first, n)
	return nil
}

func (k *keyedBench) cancelKeys(ctx context.Context, n int, total *atomic.Int64) error {
	drawn := k.ledger.draw(n, time.Now().UnixMilli())
	keys := make([][]byte, len(drawn))
	for at, i := range drawn {
		keys[at] = timeoutKey(i)
	}
	count, err := k.Client.CancelDelaysByKey(ctx, k.topic, keys...)
	if err != nil {
		return err
	}
	total.Add(count)
	return k.ledger.cancelled(drawn, count, time.Now().UnixMilli())
}

func (k *keyedBench) receive(ctx context.Context, x *client.Consumer) error {
	for {
		records, err := x.Poll(ctx)
		if err != nil {
			return err
		}
		now, w := time.Now().UnixNano(), k.window.Load()
		for _, r := range records {
			due, err := k.ledger.arrive(int(binary.LittleEndian.Uint64(r.Value)), r.AppendTime)
			if err != nil {
				return err
			}
			if w != nil && w.from <= due && due <= w.to {
				w.arrived.Add(1)
				w.lateness.Record(max(now-due*1e6, 0))
			}
		}
	}
}

// awaitArrivals waits for the records that are due by then. It first leaves them
// some time, so that its scan of the ledger does not add to their lateness.
func (k *keyedBench) awaitArrivals(ctx context.Context, by time.Time) error {
	host.Pause(ctx, time.Until(by)+delayLead/2)
	for {
		err := k.ledger.outstanding(by.UnixMilli())
		if !task.Sleep(ctx, heapInterval) || err == nil || time.Since(by) > arrivalPatience {
			return err
		}
	}
}

func (k *keyedBench) watchHeap(ctx context.Context) error {
	for task.Sleep(ctx, heapInterval) {
		heap, _, err := k.largestGauge(ctx, "go_heap_bytes")
		if err != nil {
			return err
		}
		if int64(heap) > k.peakHeap.Load() {
			k.peakHeap.Store(int64(heap))
		}
	}
	return ctx.Err()
}

// heapScore reports the greatest heap since its last call.
func (k *keyedBench) heapScore(part, note string) Score {
	return AtMost(part+": greatest heap", float64(k.peakHeap.Swap(0))/(1<<20), 256, "MiB", note)
}
