package scored

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/mem"
)

const delayHelp = `Usage: teralog bench delay [flags]

Measures delayed records of 100 bytes. Lateness runs from the due time to the
arrival at a consumer. A record that is early, repeated, missing or delivered
after its cancellation fails the run. The parts, for --only:

  rate    Schedules a backlog at random times within a year, and reports the
          largest broker heap. It then schedules and consumes records at --rate,
          and once more while a broker is killed. It also compares 64 handler
          workers with one.
  steady  On a new cluster, a backlog of keyed records falls due at random. For
          a minute, or --duration if given, records are scheduled at --keyed-rate.
          Nine in ten are cancelled by key, drawn from all that are pending.
  burst   Beside that backlog, a tenth as many records fall due together.
  keyed   Both steady and burst.

  teralog bench delay --pending 10000000 --rate 200000
  teralog bench delay --only steady --pending 1000000
`

const (
	delayValueBytes = 100
	delayWriters    = 16
	delayLead       = time.Second // of the timed records
)

// A delayBench measures on one cluster.
type delayBench struct {
	*loadgen.Target
	p     *client.Producer
	topic string
}

// RunDelay is the command `teralog bench delay`.
func RunDelay(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("delay", delayHelp, 6)
	l.Rate, l.Duration = 200_000, 5*time.Second
	l.RateFlag(f)
	f.Var(flagset.Duration(&l.Duration), "duration", "length of the run at the fixed rate")
	pending := f.Int64("pending", 10_000_000, "records in the backlog")
	keyed, only := &keyedBench{rate: 10_000, length: time.Minute}, "all"
	f.Var(flagset.OneOf(&only, "all", "rate", "keyed", "steady", "burst"), "only", "run one part; see above")
	f.Var(flagset.Var(&keyed.rate, cmdline.ParseRate, cmdline.FormatCount), "keyed-rate", "records scheduled per second in the steady part")
	f.Int64Var(&keyed.batch, "keyed-batch", 500, "records or keys per call in the steady part")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		if l.Rate < 1 || *pending < 1 || l.Duration < 100*time.Millisecond {
			return nil, cmdline.Usage(errors.New("--rate and --pending must be at least 1, and --duration at least 100ms"))
		}
		if err := cmp.Or(cmdline.Within("keyed-rate", keyed.rate, 10, 10_000_000), cmdline.Within("keyed-batch", keyed.batch, 1, 100_000)); err != nil {
			return nil, err
		}
		keyed.pending = *pending
		if f.IsSet("duration") {
			keyed.length = l.Duration
		}
		d := loadgen.NewDisplay(notes, l.Quiet)
		if only == "all" || only == "rate" {
			scores, err = withDelayBench(ctx, l, start, func(b delayBench) ([]Score, error) { return b.measure(ctx, l, *pending, d) })
		}
		if err != nil || only == "rate" {
			return scores, err
		}
		more, err := withDelayBench(ctx, l, start, func(b delayBench) ([]Score, error) {
			keyed.delayBench = b
			return keyed.measure(ctx, only, d)
		})
		return append(scores, more...), err
	})
}

// withDelayBench calls measure on a new cluster.
func withDelayBench(ctx context.Context, l *loadgen.Load, start loadgen.Start, measure func(delayBench) ([]Score, error)) ([]Score, error) {
	return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
		p, err := t.Client.NewProducer(client.ProducerOptions{})
		if err != nil {
			return nil, err
		}
		defer p.Close()
		return measure(delayBench{t, p, l.Topic})
	})
}

func latenessScore(name string, h *mem.Hist, targetMillis float64) Score {
	ms := func(ns int64) float64 { return float64(ns) / 1e6 }
	return AtMost(name, ms(h.Quantile(0.99)), targetMillis, "ms", fmt.Sprintf("P50 %.1f ms, longest %.1f ms", ms(h.Quantile(0.5)), ms(h.Max())))
}

func (b delayBench) measure(ctx context.Context, l *loadgen.Load, pending int64, d *loadgen.Display) ([]Score, error) {
	workers, err := measureWorkers(ctx, b.Client, b.p)
	if err != nil {
		return nil, err
	}
	d.Say("scheduling %s records", loadgen.Thousands(pending))
	began := time.Now()
	err = b.schedule(ctx, pending, 1000, func(int64) {}, func(int64) time.Time { return began.Add(24*time.Hour + rand.N(364*24*time.Hour)) })
	took := time.Since(began)
	heap, _, heapErr := b.largestGauge(ctx, "go_heap_bytes")
	if err := cmp.Or(err, heapErr); err != nil {
		return nil, err
	}
	d.Say("scheduling and releasing %s records/s", loadgen.Thousands(l.Rate))
	lateness, rate, err := b.flow(ctx, l.Rate, l.Duration, func() error { return nil })
	if err != nil {
		return nil, err
	}
	scores := []Score{
		workers,
		AtMost("heap per broker", heap/(1<<20), 128, "MiB", loadgen.Thousands(pending)+" pending; garbage included"),
		AtLeast("scheduled", float64(pending)/took.Seconds(), 200_000, "records/s", "at full speed"),
		AtLeast("scheduled and released", rate, 0.99*float64(l.Rate), "records/s", loadgen.Thousands(l.Rate)+" requested"),
		latenessScore("lateness P99 at that rate", lateness, 50),
	}
	if l.Nodes < 3 || l.Replicas == 1 {
		return scores, nil
	}
	d.Say("killing a broker")
	_, victim, err := b.largestGauge(ctx, "teralog_delay_pending_records")
	if err == nil {
		lateness, _, err = b.flow(ctx, min(l.Rate, 10_000), delayLead, func() error { return b.Local.Kill(victim) })
	}
	return append(scores, AtMost("releases resume after SIGKILL", float64(lateness.Max())/1e6, 3000, "ms", "longest lateness; the broker with most pending records")), err
}

// schedule sends records 0 to n-1 in chunks, each after pace returns. A value
// holds the record's number and its due time.
func (b delayBench) schedule(ctx context.Context, n, chunk int64, pace func(first int64), due func(i int64) time.Time) error {
	var next atomic.Int64
	errs := task.Parallel(delayWriters, func(int) (err error) {
		records, values := make([]client.DelayedRecord, chunk), make([]byte, chunk*delayValueBytes)
		for first := next.Add(chunk) - chunk; first < n && err == nil; first = next.Add(chunk) - chunk {
			pace(first)
			now := time.Now()
			for i := range chunk {
				at, value := due(first+i), values[i*delayValueBytes:][:delayValueBytes]
				binary.LittleEndian.PutUint64(value, uint64(first+i))
				binary.LittleEndian.PutUint64(value[8:], uint64(at.UnixNano()))
				records[i] = client.DelayedRecord{Topic: b.topic, Value: value, Time: now, At: at}
			}
			_, err = b.p.ScheduleAll(ctx, records[:min(chunk, n-first)])
		}
		return err
	})
	return cmp.Or(errs...)
}

// flow schedules at a fixed rate, then calls fault, and all along consumes the releases.
func (b delayBench) flow(ctx context.Context, rate int64, length time.Duration, fault func() error) (lateness *mem.Hist, achieved float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, length+time.Minute)
	defer cancel()
	lateness = new(mem.Hist)
	x, err := b.Client.NewConsumer(client.ConsumerOptions{})
	if err != nil {
		return lateness, 0, err
	}
	defer x.Close()
	if err := x.AssignTopic(ctx, b.topic, client.Range{From: client.End()}); err != nil {
		return lateness, 0, err
	}
	n, began := max(int64(float64(rate)*length.Seconds()), 1), time.Now()
	slot := func(i int64) time.Time { return began.Add(time.Duration(float64(i) / float64(n) * float64(length))) }
	received := make(chan error, 1)
	go func() { received <- receiveDelayed(ctx, x, n, lateness) }()
	err = b.schedule(ctx, n, min(max(rate/200, 1), 10_000), func(i int64) { host.Pause(ctx, time.Until(slot(i))) }, func(i int64) time.Time { return slot(i).Add(delayLead) })
	if err = cmp.Or(err, fault()); err == nil {
		err = <-received
	}
	return lateness, float64(n) / max(time.Since(began)-delayLead, length).Seconds(), err
}

func receiveDelayed(ctx context.Context, x *client.Consumer, n int64, lateness *mem.Hist) error {
	for seen, left := make([]bool, n), n; left > 0; {
		records, err := x.Poll(ctx)
		if err != nil {
			return fmt.Errorf("%d of %d delayed records have not arrived: %w", left, n, err)
		}
		now := time.Now().UnixNano()
		for _, r := range records {
			i, due := int64(binary.LittleEndian.Uint64(r.Value)), int64(binary.LittleEndian.Uint64(r.Value[8:]))
			if r.AppendTime*1e6 < due || i >= n || seen[i] {
				return fmt.Errorf("delayed record %d, due at %d ms and appended at %d, is early or repeated", i, due/1e6, r.AppendTime)
			}
			seen[i], left = true, left-1
			lateness.Record(max(now-due, 0))
		}
	}
	return nil
}

// largestGauge returns the highest value of a metric, and the broker that has it.
func (b delayBench) largestGauge(ctx context.Context, name string) (value float64, node int, err error) {
	for i, p := range b.Brokers() {
		page, err := loadgen.ReadPage(ctx, p.HTTP)
		if err != nil {
			return 0, 0, fmt.Errorf("read %s of broker %d: %w", name, i+1, err)
		}
		if v := page[name]; v >= value {
			value, node = v, i+1
		}
	}
	return value, node, nil
}
