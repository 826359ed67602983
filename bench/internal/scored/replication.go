package scored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
)

// clusterLoad returns the load and flags that the cluster benchmarks share.
func clusterLoad(name, help string, partitions int) (*loadgen.Load, *cmdline.Flags) {
	l, f := loadgen.NewLoad(name), cmdline.NewFlags(help)
	l.Nodes, l.Partitions, l.Consumers = 3, partitions, 0
	l.ClusterFlags(f)
	l.TopicFlags(f)
	f.Lookup("partitions").Usage = "partitions of the topic"
	f.Var(cmdline.OneOf(&l.Format, "text", "json"), "o", "text or json")
	f.BoolVar(&l.Quiet, "q", false, "show no progress")
	return l, f
}

// runScored parses args, calls measure and prints its scores.
func runScored(ctx context.Context, l *loadgen.Load, f *cmdline.Flags, args []string, out io.Writer, measure func() ([]Score, error)) error {
	var warm int64
	f.Var(cmdline.Size(&warm), "warm-memory", "free memory to touch first, for a virtual machine whose host reclaims it")
	return f.Run(ctx, args, out, func() error {
		if err := l.Check(); err != nil {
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
		return writeScores(out, l.Format, l.Dir, scores)
	})
}

// produceOnCluster runs a copy of the load on a new cluster.
func produceOnCluster(ctx context.Context, l loadgen.Load, start loadgen.Start, d *loadgen.Display) (r *loadgen.Result, err error) {
	return loadgen.WithTopic(ctx, &l, start, func(t *loadgen.Target) (*loadgen.Result, error) {
		r, err := loadgen.MeasureProduce(ctx, t, &l, d)
		return r, cmp.Or(err, ctx.Err())
	})
}

const replicationHelp = `Usage: teralog bench replication [flags]

Measures the cost of replication with acks=all and default topic settings: the
CPU time per GB of all brokers against one broker with one replica, and the
acknowledgement latency at a fixed rate of 100-byte records.

  teralog bench replication --volume 2GB --duration 30s
`

// RunReplication is the command `teralog bench replication`.
func RunReplication(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("replication", replicationHelp, 12)
	l.Rate, l.Duration = 1_000_000, 8*time.Second
	volume := int64(1 << 30)
	l.RateFlag(f)
	f.Var(cmdline.Size(&volume), "volume", "bytes of 1 KiB records written in each CPU run")
	f.Var(cmdline.Duration(&l.Duration), "duration", "length of the latency run")
	f.Var(cmdline.Duration(&l.WarmUp), "warm-up", "warm-up time of the latency run, not measured")
	return runScored(ctx, l, f, args, out, func() ([]Score, error) {
		replicated, paced := *l, *l
		replicated.Rate, replicated.Records, replicated.WarmUp = 0, max(volume/l.Size, 10), 0
		replicated.WarmBy = replicated.Records / 10
		single := replicated
		single.Nodes, single.Replicas = 1, 1
		paced.Size = 100
		var results []*loadgen.Result
		for _, run := range []loadgen.Load{single, replicated, paced} {
			r, err := produceOnCluster(ctx, run, start, loadgen.NewDisplay(notes, l.Quiet))
			if err != nil {
				return nil, err
			}
			if r.BrokerCPUPerGB == nil || r.Latency == nil {
				return nil, errors.New("no CPU time or latency was measured; the benchmark needs Linux and at least one record")
			}
			results = append(results, r)
		}
		one, all, r := results[0], results[1], results[2]
		return []Score{
			AtMost("CPU per GB against one replica", loadgen.Over(*all.BrokerCPUPerGB, *one.BrokerCPUPerGB), 4, "times",
				fmt.Sprintf("%.2f s/GB at %.0f MB/s against %.2f s/GB at %.0f MB/s", *all.BrokerCPUPerGB, all.MBPerSecond, *one.BrokerCPUPerGB, one.MBPerSecond)),
			AtLeast("rate of 100 B records", r.RecordsPerSecond, 0.99*float64(l.Rate), "records/s", loadgen.Thousands(l.Rate)+" requested"),
			AtMost("ack P99 at that rate", r.Latency.P99/1e3, 10, "ms", r.Latency.Text()),
		}, nil
	})
}

const partitionsHelp = `Usage: teralog bench partitions [flags]

Creates replicated partitions, leaves them idle, and reports the CPU time and
resident memory of the broker that uses most.
`

// RunPartitions is the command `teralog bench partitions`.
func RunPartitions(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("partitions", partitionsHelp, 10_000)
	f.Var(cmdline.Duration(&l.WarmUp), "warm-up", "time to settle after the topic is created")
	f.Var(cmdline.Duration(&l.Duration), "duration", "time to measure")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			host.Pause(ctx, l.WarmUp)
			var before []time.Duration
			began := time.Now()
			for _, b := range t.Brokers() {
				used, _ := host.CPUTime(b.PID) // the second reading reports any error
				before = append(before, used)
			}
			host.Pause(ctx, l.Duration)
			var cores, megabytes float64
			for i, b := range t.Brokers() {
				used, err := host.CPUTime(b.PID)
				resident, _, memErr := loadgen.ResidentBytes(b.PID)
				if err := cmp.Or(err, memErr); err != nil {
					return nil, err
				}
				cores, megabytes = max(cores, float64(used-before[i])/float64(time.Since(began))), max(megabytes, float64(resident)/1e6)
			}
			note := loadgen.Plural(l.Partitions, "idle partition")
			scores = []Score{AtMost("CPU per broker", 100*cores, 1, "% of a core", note), AtMost("memory per broker", megabytes, 200, "MB", note)}
			return scores, t.Local.AwaitHealthy(ctx)
		})
	})
}
