package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

const roundTripHelp = `Usage: teralog bench round-trip [flags]

Measures acks=all writes of 1 KiB records when the brokers are a network delay
apart, as in different zones. They reach each other through this process, which
adds the delay. The client reaches them directly.

  teralog bench round-trip --delay 2ms
`

func benchRoundTrip(ctx context.Context, args []string, start Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("round-trip", roundTripHelp, 1)
	l.rate, l.duration = 1000, 4*time.Second
	delay := 2 * time.Millisecond
	l.rateFlag(f)
	f.Var(duration(&delay), "delay", "round trip between two brokers, at most 100ms")
	f.Var(duration(&l.duration), "duration", "length of the run at --rate, and of the one at full speed")
	return runScored(ctx, l, f, args, out, func() (scores []score, err error) {
		if delay <= 0 || delay > 100*time.Millisecond || l.nodes < 2 {
			return nil, usage{errors.New("--delay must be above 0 and at most 100ms, and --nodes at least 2")}
		}
		l.warmUp = l.duration / 4
		err = l.withTopic(ctx, start, func(t *target) error {
			if err := t.local.RelayPeers(ctx); err != nil {
				return err
			}
			t.Broker = (*Broker)(t.local.Process(1))
			t.local.SetRoundTrip(delay)
			scores, err = measureRoundTrip(ctx, t, *l, delay, notes)
			return err
		})
		return scores, err
	})
}

func measureRoundTrip(ctx context.Context, t *target, l load, delay time.Duration, notes io.Writer) ([]score, error) {
	paced, err := measureProduce(ctx, t, &l, NewDisplay(notes, l.quiet))
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return nil, err
	}
	if paced.Latency == nil {
		return nil, errors.New("no record was acknowledged; raise --duration")
	}
	l.rate = 0
	full, err := measureProduce(ctx, t, &l, NewDisplay(notes, l.quiet))
	if err != nil {
		return nil, err
	}
	inFlight := min(l.batch*int64(l.inFlight*l.partitions), l.window())
	limit := float64(inFlight) / 1e6 / delay.Seconds()
	const roundTrips = 1.5 // the mean wait of a protocol with one round in flight
	return []score{
		atMost("ack P50", paced.Latency.P50/1e3, roundTrips*1e3*delay.Seconds(), "ms", paced.Latency.text()),
		atLeast("throughput", full.MBPerSecond, limit/roundTrips, "MB/s", fmt.Sprintf("the producer's batches in flight allow %.0f MB/s", limit)),
	}, nil
}
