package scored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/loadgen"
)

const roundTripHelp = `Usage: teralog bench round-trip [flags]

Measures acks=all writes of 1 KiB records when the brokers are a network delay
apart, as in different zones. They reach each other through this process, which
adds the delay. The client reaches them directly.

  teralog bench round-trip --delay 2ms
`

// RunRoundTrip is the command `teralog bench round-trip`.
func RunRoundTrip(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("round-trip", roundTripHelp, 1)
	l.Rate, l.Duration = 1000, 4*time.Second
	delay := 2 * time.Millisecond
	l.RateFlag(f)
	l.WarmUpFlag(f)
	f.Var(cmdline.Duration(&delay), "delay", "round trip between two brokers, at most 100ms")
	f.Var(cmdline.Duration(&l.Duration), "duration", "length of the run at --rate, and of the one at full speed")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		if delay <= 0 || delay > 100*time.Millisecond || l.Nodes < 2 {
			return nil, cmdline.Usage(errors.New("--delay must be above 0 and at most 100ms, and --nodes at least 2"))
		}
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			if err := t.Local.RelayPeers(ctx); err != nil {
				return nil, err
			}
			t.Process = (*cluster.Process)(t.Local.Process(1))
			t.Local.SetRoundTrip(delay)
			return measureRoundTrip(ctx, t, *l, delay, notes)
		})
	})
}

func measureRoundTrip(ctx context.Context, t *loadgen.Target, l loadgen.Load, delay time.Duration, notes io.Writer) ([]Score, error) {
	paced, err := loadgen.MeasureProduce(ctx, t, &l, loadgen.NewDisplay(notes, l.Quiet))
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	if paced.Latency == nil {
		return nil, errors.New("no record was acknowledged; raise --duration")
	}
	l.Rate, l.WarmUp = 0, l.Duration/4 // the topic is no longer new
	full, err := loadgen.MeasureProduce(ctx, t, &l, loadgen.NewDisplay(notes, l.Quiet))
	if err != nil {
		return nil, err
	}
	inFlight := min(l.Batch*int64(l.InFlight*l.Partitions), l.Window())
	limit := float64(inFlight) / 1e6 / delay.Seconds()
	const roundTrips = 1.5 // the mean wait of a protocol with one round in flight
	return []Score{
		AtMost("ack P50", paced.Latency.P50/1e3, roundTrips*1e3*delay.Seconds(), "ms", paced.Latency.Text()),
		AtLeast("throughput", full.MBPerSecond, limit/roundTrips, "MB/s", fmt.Sprintf("the producer's batches in flight allow %.0f MB/s", limit)),
	}, nil
}
