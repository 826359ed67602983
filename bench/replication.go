package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/bench/internal/host"
)

// clusterLoad returns the load and flags that the cluster benchmarks share.
func clusterLoad(name, help string, partitions int) (*load, *flags) {
	l, f := newLoad(name), newFlags(help)
	l.nodes, l.partitions, l.consumers = 3, partitions, 0
	l.clusterFlags(f)
	l.topicFlags(f)
	f.Lookup("partitions").Usage = "partitions of the topic"
	f.Var(oneOf(&l.format, "text", "json"), "o", "text or json")
	f.BoolVar(&l.quiet, "q", false, "show no progress")
	return l, f
}

// runScored parses args, calls measure and prints its scores.
func runScored(ctx context.Context, l *load, f *flags, args []string, out io.Writer, measure func() ([]score, error)) error {
	var warm int64
	f.Var(size(&warm), "warm-memory", "free memory to touch first, for a virtual machine whose host reclaims it")
	return f.run(ctx, args, out, func() error {
		if err := l.check(); err != nil {
			return err
		}
		release, err := host.WarmMemory(ctx, warm)
		if err != nil {
			return err
		}
		defer release()
		scores, err := measure()
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		return writeScores(out, l.format, l.dir, scores)
	})
}

// produceOnCluster runs a copy of the load on a new cluster.
func produceOnCluster(ctx context.Context, l load, start Start, d *Display) (r *Result, err error) {
	err = l.withTopic(ctx, start, func(t *target) (err error) {
		r, err = measureProduce(ctx, t, &l, d)
		return cmp.Or(err, ctx.Err())
	})
	return r, err
}

const replicationHelp = `Usage: teralog bench replication [flags]

Measures the cost of replication with acks=all and default topic settings: the
CPU time per GB of all brokers against one broker with one replica, and the
acknowledgement latency at a fixed rate of 100-byte records.

  teralog bench replication --volume 2GB --duration 30s
`

func benchReplication(ctx context.Context, args []string, start Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("replication", replicationHelp, 12)
	l.rate, l.duration = 1_000_000, 8*time.Second
	volume := int64(1 << 30)
	l.rateFlag(f)
	f.Var(size(&volume), "volume", "bytes of 1 KiB records written in each CPU run")
	f.Var(duration(&l.duration), "duration", "length of the latency run")
	return runScored(ctx, l, f, args, out, func() ([]score, error) {
		replicated, paced := *l, *l
		replicated.rate, replicated.records, replicated.warmUp = 0, max(volume/l.size, 10), 0
		replicated.warmBy = replicated.records / 10
		single := replicated
		single.nodes, single.replicas = 1, 1
		paced.size, paced.warmUp = 100, min(l.warmUp, l.duration/4)
		var results []*Result
		for _, run := range []load{single, replicated, paced} {
			r, err := produceOnCluster(ctx, run, start, NewDisplay(notes, l.quiet))
			if err != nil {
				return nil, err
			}
			if r.BrokerCPUPerGB == nil || r.Latency == nil {
				return nil, errors.New("no CPU time or latency was measured; the benchmark needs Linux and at least one record")
			}
			results = append(results, r)
		}
		one, all, r := results[0], results[1], results[2]
		return []score{
			atMost("CPU per GB against one replica", over(*all.BrokerCPUPerGB, *one.BrokerCPUPerGB), 4, "times",
				fmt.Sprintf("%.2f s/GB at %.0f MB/s against %.2f s/GB at %.0f MB/s", *all.BrokerCPUPerGB, all.MBPerSecond, *one.BrokerCPUPerGB, one.MBPerSecond)),
			atLeast("rate of 100 B records", r.RecordsPerSecond, 0.99*float64(l.rate), "records/s", group(l.rate)+" requested"),
			atMost("ack P99 at that rate", r.Latency.P99/1e3, 10, "ms", r.Latency.text()),
		}, nil
	})
}

const partitionsHelp = `Usage: teralog bench partitions [flags]

Creates replicated partitions, leaves them idle, and reports the CPU time and
resident memory of the broker that uses most.
`

func benchPartitions(ctx context.Context, args []string, start Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("partitions", partitionsHelp, 10_000)
	l.warmUp = 5 * time.Second
	f.Var(duration(&l.warmUp), "warm-up", "time to settle after the topic is created")
	f.Var(duration(&l.duration), "duration", "time to measure")
	return runScored(ctx, l, f, args, out, func() (scores []score, err error) {
		err = l.withTopic(ctx, start, func(t *target) error {
			host.Pause(ctx, l.warmUp)
			var before []time.Duration
			began := time.Now()
			for _, b := range t.brokers() {
				used, _ := host.CPUTime(b.PID) // the second reading reports any error
				before = append(before, used)
			}
			host.Pause(ctx, l.duration)
			var cores, megabytes float64
			for i, b := range t.brokers() {
				used, err := host.CPUTime(b.PID)
				resident, _, memErr := residentBytes(b.PID)
				if err := cmp.Or(err, memErr); err != nil {
					return err
				}
				cores, megabytes = max(cores, float64(used-before[i])/float64(time.Since(began))), max(megabytes, float64(resident)/1e6)
			}
			note := few(l.partitions, "idle partition")
			scores = []score{atMost("CPU per broker", 100*cores, 1, "% of a core", note), atMost("memory per broker", megabytes, 200, "MB", note)}
			return t.local.AwaitHealthy(ctx)
		})
		return scores, err
	})
}
