package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
)

// The systems' tools define latency differently, so these runs use their Go
// clients from one loop instead.

// warmUpSeconds outlast the first checkpoints of a new topic.
const warmUpSeconds = 15

// A writer is a client of one partition or stream. It closes with its context.
type writer struct {
	send   measure.Sender // without waiting
	write  func() error   // one record, exactly once, retrying through a failover
	leader int            // among server.all
}

// all returns the servers of a cluster in the order of their numbers.
func (s *server) all() []*server { return append([]*server{s}, s.others...) }

// comparePaced prints a Markdown table of latency at a fixed rate, and of failover time.
func (b lab) comparePaced(ctx context.Context, out io.Writer, systems []system, rounds, rate int) error {
	fmt.Fprintln(out, "| System | Replicas | Ack P50, ms | Ack P99, ms | From kill -9 of the leader to the next ack, ms |\n|---|---:|---:|---:|---:|")
	for _, l := range []load{{size: 100}, {size: 100, replicated: true}} {
		samples := make([][3][]float64, len(systems))
		for i := range rounds * len(systems) {
			i %= len(systems)
			figures, err := b.runPaced(ctx, systems[i], l, rate)
			if err != nil {
				return fmt.Errorf("%s: %w", systems[i].name, err)
			}
			for column, d := range figures {
				samples[i][column] = append(samples[i][column], d.Seconds()*1e3)
			}
		}
		for i, sys := range systems {
			fmt.Fprintf(out, "| %s | %d |", sys.name, l.replicas())
			for _, s := range samples[i] {
				if len(s) > 0 {
					fmt.Fprintf(out, " %s%s", measure.Short(measure.Median(s)), measure.Within(slices.Min(s), slices.Max(s)))
				}
				fmt.Fprint(out, " |")
			}
			fmt.Fprintln(out)
		}
	}
	return nil
}

// runPaced returns P50, P99 and, with replicas, the failover time.
func (b lab) runPaced(ctx context.Context, sys system, l load, rate int) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	dir, err := os.MkdirTemp(b.dir, sys.name)
	serverCPUs, clientCPUs := divideCPUs(l)
	if err := cmp.Or(err, pin(ctx, serverCPUs)); err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	s, err := sys.start(ctx, dir, l)
	if err != nil {
		return nil, err
	}
	defer s.stop() // its error would be about the server killed below
	w, err := sys.connect(ctx, s, make([]byte, l.size))
	if err := cmp.Or(err, pin(ctx, clientCPUs)); err != nil {
		return nil, err
	}
	if _, err := measure.Pace(ctx, max(rate*warmUpSeconds/b.less, rate+1), rate, w.send); err != nil {
		return nil, fmt.Errorf("warm-up: %w", err)
	}
	latencies, err := measure.Pace(ctx, rate+max(int(b.seconds*float64(rate)), 1), rate, w.send)
	if err != nil {
		return nil, err
	}
	figures := []time.Duration{latencies.Percentile(50), latencies.Percentile(99)}
	if !l.replicated {
		return figures, nil
	}
	killed := time.Now()
	if err := s.all()[w.leader].end(syscall.SIGKILL); err != nil {
		return nil, err
	}
	err = w.write()
	return append(figures, time.Since(killed)), err
}
