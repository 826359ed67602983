package bench

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/teralog/teralog/bench/internal/cluster"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/orders"
	"github.com/teralog/teralog/bench/internal/scored"
	"github.com/teralog/teralog/bench/internal/suite"
	"github.com/teralog/teralog/internal/text/spelling"
)

// A Start runs a broker as a child process on the files in dir, listening on
// listen, with more flags of `teralog serve` if given, and returns once it is
// ready. The child has a process group of its own, so that Ctrl-C reaches only
// who started it, and does not outlive this process.
type Start func(dir, listen string, flags ...string) (*Broker, error)

// A Broker is a child process that serves.
type Broker struct {
	Addr string // where clients connect, host:port
	HTTP string // where it serves /metrics, host:port; "" if it does not
	PID  int

	// Kill ends it at once (SIGKILL), Stop cleanly (SIGTERM). Both return when
	// the process has ended.
	Kill, Stop func() error

	// Exited is closed when the process has ended. It may be nil.
	Exited <-chan struct{}
}

const runHelp = `Usage: teralog bench WORKLOAD [flags]

Measures throughput, latency and the CPU time of brokers and client. Without
--server it starts its own brokers in a temporary directory.

  teralog bench produce --size 1KiB --partitions 12 --duration 30s
  teralog bench produce --rate 250k/s --size 1KiB
  teralog bench consume --consumers 4 -o json
`

const unitsHelp = `

MB are 10^6 bytes and GB 10^9; KiB, MiB and GiB are powers of 1024. Bytes of
records are those of their keys and values. teralog bench WORKLOAD --help lists
the flags.
`

// A workload is one word after `teralog bench`.
type workload struct {
	name, summary string // without summary it is not listed
	run           func(ctx context.Context, args []string, start loadgen.Start, in io.Reader, out, notes io.Writer) error
}

// workloadGroups is in the order of the help.
var workloadGroups = []struct {
	title     string
	workloads []workload
}{
	{"Loads, also for your own cluster with --server", []workload{
		{"produce", "produce throughput and acknowledgement latency", loadgen.RunProduce},
		{"consume", "consume throughput", loadgen.RunConsume},
		{"e2e", "latency from producer to consumer", loadgen.RunE2E},
		{"orders", "the tutorial's order service: a strict queue with time-outs", orders.Run},
		{"idle", "memory per idle connection", loadgen.RunIdle},
		{"backlog", "cold reads and their effect on producers", loadgen.RunBacklog},
		{"scale", "load from several processes or hosts, in one report", loadgen.RunScale},
		{"verify", "check every record of a load: none lost, duplicated or reordered", verify},
	}},
	{"Replication and failures", []workload{
		{"partitions", "CPU and memory of idle replicated partitions", scored.RunPartitions},
		{"failover", "write stall after a leader is killed, suspended or stopped", scored.RunFailover},
	}},
	{"Features", []workload{
		{"txn", "cost and latency of transactions", scored.RunTxn},
		{"delay", "memory, rate and lateness of delayed records", scored.RunDelay},
		{"lookup", "look-ups by key, and the cost of their index", scored.RunLookup},
		{"tier", "uploads and remote reads against plain PUT and GET", scored.RunTier},
		{"backup", "the pause, rate and memory of a backup", scored.RunBackup},
		{"takeover", "cost and age of a mirror's cut, and a forced promotion", scored.RunTakeover},
	}},
	{"Sizing and comparing", []workload{
		{"plan", "the cluster that a workload needs, from costs measured here", suite.RunPlan},
		{"limits", "this machine's baselines for network, disk and CPU", suite.RunLimits},
		{"suite", "every workload against its baseline, as tables and a page", suite.RunSuite},
		{"compare", "changes between two JSON results that exceed their spread", suite.RunCompare},
		{"scale-worker", "", loadgen.RunScaleWorker},
		{"probe", "", suite.RunProbe},
	}},
}

func workloads() (all []workload) {
	for _, group := range workloadGroups {
		all = append(all, group.workloads...)
	}
	return all
}

// Run is the command `teralog bench`. Results go to out, progress to notes. An
// error with an ExitCode method says how the process ends.
func Run(ctx context.Context, args []string, start Start, in io.Reader, out, notes io.Writer) error {
	if len(args) == 0 || args[0] == "help" || args[0] == "-h" || args[0] == "--help" {
		help := out
		if len(args) == 0 {
			help = notes
		}
		fmt.Fprint(help, runHelp)
		for _, group := range workloadGroups {
			fmt.Fprintf(help, "\n%s:\n", group.title)
			for _, w := range group.workloads {
				if w.summary != "" {
					fmt.Fprintf(help, "  %-12s %s\n", w.name, w.summary)
				}
			}
		}
		fmt.Fprint(help, unitsHelp)
		if len(args) == 0 {
			return cmdline.Usage(errors.New(""))
		}
		return nil
	}
	var names []string
	for _, w := range workloads() {
		if w.name == args[0] {
			if err := w.run(ctx, args[1:], start.process, in, out, notes); !errors.Is(err, flag.ErrHelp) {
				return err
			}
			return nil // the workload has printed its help
		}
		if w.summary != "" {
			names = append(names, w.name)
		}
	}
	if near := spelling.Nearest(args[0], names); near != "" {
		return cmdline.Usage(fmt.Errorf("unknown workload %q; did you mean %q?", args[0], near))
	}
	return cmdline.Usage(fmt.Errorf("unknown workload %q; see teralog bench --help", args[0]))
}

// StartChild is the Start of the teralog binary: it runs `serve` of the current
// executable, which logs to broker.log in dir.
func StartChild(dir, listen string, flags ...string) (*Broker, error) {
	p, err := cluster.Spawn(dir, listen, flags...)
	return (*Broker)(p), err
}

func (start Start) process(dir, listen string, flags ...string) (*cluster.Process, error) {
	b, err := start(dir, listen, flags...)
	return (*cluster.Process)(b), err
}
