package loadgen

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/fanout"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/testkit/launch"
)

const scaleHelp = `Usage: teralog bench scale --server ADDRS [flags]

Produces to running brokers from 1, 2, 4 and so on up to --processes load processes,
and merges their results for each step. Load flags, including --rate, apply to each
process. Processes are spread over the runners in turn. A runner is a command, split
at spaces, that starts this version of teralog and passes its input and output through.
TLS files are read where it runs. The topic stays afterwards.

  teralog bench scale --server a:7400,b:7400,c:7400 --partitions 48 --processes 8 \
    --runner 'ssh load1 teralog' --runner 'ssh load2 teralog'
`

const maxLoadProcesses = 256

// A scaleRun holds the flags of `bench scale`, which its workers parse too.
type scaleRun struct {
	load      *Load
	runners   [][]string
	processes int
	metrics   string // addresses, separated by commas
}

func newScaleRun() (*scaleRun, *cmdline.Flags) {
	l, f := NewLoad("scale"), cmdline.NewFlags(scaleHelp)
	s := &scaleRun{load: l}
	f.StringVar(&l.server, "server", "", "running brokers, host:port separated by commas")
	f.Alias("server", "servers")
	f.StringVar(&s.metrics, "broker-http", "", "host:port of each broker's metrics, separated by commas, to report their CPU")
	f.IntVar(&s.processes, "processes", 4, "load processes of the last step")
	f.Func("runner", "command that starts a load process; may be repeated (default: this program)", func(command string) error {
		if strings.TrimSpace(command) == "" {
			return errors.New("expected a command, such as 'ssh host teralog'")
		}
		s.runners = append(s.runners, strings.Fields(command))
		return nil
	})
	f.IntVar(&l.Replicas, "replicas", 0, "replicas of each partition (default 3, or the number of brokers if fewer)")
	f.BoolVar(&l.one, "one", false, "send one record at a time")
	f.Var(flagset.Duration(&l.WarmUp), "warm-up", "warm-up time of each step, not measured")
	f.Var(flagset.Duration(&l.Duration), "duration", "time to measure each step")
	f.Output(&l.Format, "text or json", "text", "json")
	f.BoolVar(&l.Quiet, "q", false, "show no progress")
	l.tlsFiles.Flags(f.FlagSet)
	l.TopicFlags(f)
	l.ProducerFlags(f)
	l.RateFlag(f)
	return s, f
}

// A ScaleStep is the merged result of some number of load processes.
type ScaleStep struct {
	Processes        int      `json:"processes"`
	Records          int64    `json:"records"`
	RecordsPerSecond float64  `json:"records_per_second"`
	MBPerSecond      float64  `json:"mb_per_second"`
	P50              float64  `json:"p50_us"`
	P99              float64  `json:"p99_us"`
	Max              float64  `json:"max_us"`
	ClientCores      float64  `json:"client_cores"`
	BrokerCores      *float64 `json:"broker_cores"` // null without --broker-http
	GeneratorBound   int      `json:"generator_bound_processes"`
}

// RunScale is the command `teralog bench scale`.
func RunScale(ctx context.Context, args []string, _ Start, _ io.Reader, out, notes io.Writer) error {
	s, f := newScaleRun()
	return f.Run(ctx, args, out, func() error {
		if err := s.check(); err != nil {
			return err
		}
		steps, err := s.run(ctx, args, &serialWriter{w: notes})
		if len(steps) > 0 { // also those before a failure
			err = errors.Join(err, writeSteps(out, s.load.Format, steps))
		}
		return err
	})
}

func (s *scaleRun) check() error {
	if s.load.server == "" {
		return cmdline.Usage(errors.New("--server is required"))
	}
	return cmp.Or(cmdline.Within("processes", s.processes, max(1, len(s.runners)), maxLoadProcesses), s.load.Check())
}

func (s *scaleRun) run(ctx context.Context, args []string, notes io.Writer) (steps []ScaleStep, err error) {
	if len(s.runners) == 0 {
		s.runners = [][]string{{launch.Self()}}
	}
	var workers []*fanout.Worker
	for i := range s.processes {
		w, err := fanout.Start(ctx, slices.Concat(s.runners[i%len(s.runners)], []string{"bench", "scale-worker"}), args, notes)
		if err != nil {
			return nil, err
		}
		defer w.Close()
		workers = append(workers, w)
	}
	for n := 1; n < 2*len(workers); n *= 2 {
		active := workers[:min(n, len(workers))]
		NewDisplay(notes, s.load.Quiet).Say("%d of %d processes", len(active), len(workers))
		step, err := s.measure(ctx, active)
		if err != nil {
			return steps, err
		}
		steps = append(steps, step)
	}
	return steps, nil
}

func (s *scaleRun) measure(ctx context.Context, workers []*fanout.Worker) (step ScaleStep, err error) {
	if s.load.WarmUp > 0 {
		if _, err := fanout.Run(ctx, workers, s.load.WarmUp); err != nil {
			return step, err
		}
	}
	before, err := s.brokerCPU(ctx)
	if err != nil {
		return step, err
	}
	r, err := fanout.Run(ctx, workers, s.load.Duration)
	if err != nil {
		return step, err
	}
	quantile := func(q float64) float64 { return float64(r.Latency.Quantile(q)) / float64(time.Microsecond) }
	step = ScaleStep{
		Processes: len(workers), Records: r.Records, GeneratorBound: r.GeneratorBound,
		RecordsPerSecond: float64(r.Records) / r.Seconds, MBPerSecond: float64(r.Bytes) / 1e6 / r.Seconds,
		P50: quantile(0.5), P99: quantile(0.99), Max: quantile(1), ClientCores: r.CPUSeconds / r.Seconds,
	}
	after, err := s.brokerCPU(ctx)
	if s.metrics != "" {
		step.BrokerCores = Ratio(after-before, r.Seconds)
	}
	return step, err
}

// brokerCPU returns the seconds of CPU that the brokers have used.
func (s *scaleRun) brokerCPU(ctx context.Context) (sum float64, err error) {
	for addr := range strings.FieldsSeq(strings.ReplaceAll(s.metrics, ",", " ")) {
		page, err := ReadPage(ctx, addr)
		if err != nil {
			return 0, fmt.Errorf("--broker-http %s: %w", addr, err)
		}
		sum += page["process_cpu_seconds_total"]
	}
	return sum, nil
}

func writeSteps(out io.Writer, format string, steps []ScaleStep) error {
	if format == "json" {
		return WriteJSON(out, map[string]any{"steps": steps})
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "PROCESSES\tRECORDS/S\tMB/S\tP50\tP99\tMAX\tCLIENT CORES\tBROKER CORES\tGENERATOR-BOUND")
	for _, s := range steps {
		brokers := "-"
		if s.BrokerCores != nil {
			brokers = fmt.Sprintf("%.2f", *s.BrokerCores)
		}
		fmt.Fprintf(w, "%d\t%s\t%.1f\t%s\t%s\t%s\t%.2f\t%s\t%d\n", s.Processes, Thousands(int64(s.RecordsPerSecond)), s.MBPerSecond,
			latency(s.P50), latency(s.P99), latency(s.Max), s.ClientCores, brokers, s.GeneratorBound)
	}
	return w.Flush()
}

// A serialWriter lets several goroutines share w.
type serialWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (s *serialWriter) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.w.Write(p)
}
