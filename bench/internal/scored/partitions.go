package scored

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/internal/cli/flagset"
)

// clusterLoad returns the load and flags that the cluster benchmarks share.
func clusterLoad(name, help string, partitions int) (*loadgen.Load, *cmdline.Flags) {
	l, f := loadgen.NewLoad(name), cmdline.NewFlags(help)
	l.Nodes, l.Partitions, l.Consumers = 3, partitions, 0
	l.ClusterFlags(f)
	l.TopicFlags(f)
	f.Lookup("partitions").Usage = "partitions of the topic"
	f.Output(&l.Format, "text or json", "text", "json")
	f.BoolVar(&l.Quiet, "q", false, "show no progress")
	return l, f
}

// runScored parses args, calls measure and prints its scores.
func runScored(ctx context.Context, l *loadgen.Load, f *cmdline.Flags, args []string, out io.Writer, measure func() ([]Score, error)) error {
	var warm int64
	f.Var(flagset.Size(&warm), "warm-memory", "free memory to touch first, for a virtual machine whose host reclaims it")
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

const partitionsHelp = `Usage: teralog bench partitions [flags]

Creates replicated partitions, leaves them idle, and reports the CPU time and
resident memory of the broker that uses most.
`

// RunPartitions is the command `teralog bench partitions`.
func RunPartitions(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	l, f := clusterLoad("partitions", partitionsHelp, 10_000)
	f.Var(flagset.Duration(&l.WarmUp), "warm-up", "time to settle after the topic is created")
	f.Var(flagset.Duration(&l.Duration), "duration", "time to measure")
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
