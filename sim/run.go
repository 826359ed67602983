// Package sim runs whole brokers and Raft clusters in simulated time, on disks in
// memory, from a seed, and holds what their clients saw against what is
// promised. It also kills and tortures real brokers.
package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/sim/internal/clustersim"
	"github.com/teralog/teralog/sim/internal/output"
	"github.com/teralog/teralog/sim/internal/raftsim"
	"github.com/teralog/teralog/sim/internal/torture"
	"github.com/teralog/teralog/sim/internal/world"
)

const help = `Usage: teralog sim one|cluster|raft|kill|torture|site-loss|soak [flags]

  teralog sim one -seed 1 -seeds 1000   run a simulated one-node broker from 1,000 seeds
  teralog sim cluster -seeds 1000       run 3 or 5 simulated brokers through failures
  teralog sim raft -seeds 1000          run a simulated Raft cluster from 1,000 seeds
  teralog sim raft -seed 42 -trace      print everything that happens in seed 42
  teralog sim raft -scenario FILE       replay a minimized failure
  teralog sim kill -rounds 100          kill a real broker with SIGKILL, 100 times
  teralog sim torture --nodes 3         ten minutes of faults against real brokers
  teralog sim site-loss                 lose a real cluster, promote its mirror, fail back
  teralog sim soak                      45 minutes of orders on nine brokers, with charts

Flags of one, cluster and raft:
  -seed N   the first seed (default 1)
  -seeds N  how many to run (default 1)
  -trace    print every event of one seed

A seed always gives the same run. A failure prints the violation, the last events
and the command that reproduces it; sim raft also prints a minimized scenario.
With -o json every subcommand prints one JSON object, and a trace goes to stderr.
`

// Run is the command `teralog sim`.
func Run(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error {
	if len(args) == 0 || args[0] == "-h" || args[0] == "--help" || args[0] == "help" {
		fmt.Fprint(notes, help)
		if len(args) == 0 {
			return exitcode.Misuse(errors.New("one, cluster, raft, kill, torture, site-loss or soak?"))
		}
		return nil
	}
	switch args[0] {
	case "one":
		return simulation{name: "one", run: One}.command(ctx, args[1:], out, notes)
	case "cluster":
		return simulation{name: "cluster", run: Cluster, rare: clustersim.Rare}.command(ctx, args[1:], out, notes)
	case "raft":
		return simulation{name: "raft", run: Raft, rare: raftsim.Rare, play: raftsim.Play, smaller: raftsim.Shrink}.command(ctx, args[1:], out, notes)
	case "kill":
		return Kill(ctx, args[1:], in, out, notes)
	case "torture":
		return Torture(ctx, args[1:], in, out, notes)
	case "site-loss":
		return torture.SiteLoss(ctx, args[1:], in, out, notes)
	case "soak":
		return torture.Soak(ctx, args[1:], in, out, notes)
	case "rack-broker": // a child of soak
		return torture.ServeRackBroker(ctx, args[1:], out, notes)
	case "broker": // a child of kill, torture and site-loss
		return torture.ServeBroker(ctx, args[1:], in, out, notes)
	}
	return exitcode.Misuse(fmt.Errorf("unknown subcommand %q; see teralog sim --help", args[0]))
}

// A simulation is something that is run from seeds.
type simulation struct {
	name    string
	run     func(seed uint64, trace io.Writer) Report
	rare    []string                                  // what has to happen in one of many seeds
	play    func(file string, trace io.Writer) error  // nil: it has no scenarios
	smaller func(seed uint64) (scenario fmt.Stringer) // that fails as the seed does; nil: likewise
}

// manySeeds are enough for everything rare to have happened.
const manySeeds = 2000

func (s simulation) command(ctx context.Context, args []string, out, notes io.Writer) error {
	f := flagset.NewUnlisted(help)
	seed := f.Uint64("seed", 1, "the first seed")
	seeds := f.Uint64("seeds", 1, "how many")
	trace := f.Bool("trace", false, "print every event")
	format, file := f.Choice("o", "", "table", "json"), new(string)
	if s.play != nil {
		f.StringVar(file, "scenario", "", "play a scenario")
	}
	if run, err := f.Parse(args, notes); !run {
		return err
	}
	sum, events, started := &summary{Simulation: s.name, Seed: *seed, Seen: map[string]int{}}, out, time.Now()
	if *format == "json" {
		events = notes
	}
	var err error
	switch {
	case *file != "":
		sum.Seed, err = 0, s.play(*file, events)
	case *trace:
		r := s.run(*seed, events)
		sum.add(r)
		err = r.err()
	default:
		err = s.many(ctx, *seed, *seeds, sum)
	}
	sum.Seconds, sum.Verdict = time.Since(started).Seconds(), output.Verdict(err)
	if *format == "json" {
		return errors.Join(err, output.JSON(out, sum))
	}
	if *file == "" && !*trace {
		sum.print(out)
	}
	return err
}

// many runs seeds on all processors, one in a hundred twice, and adds them to
// sum. It stops at the first that fails.
func (s simulation) many(ctx context.Context, from, n uint64, sum *summary) error {
	var next atomic.Uint64
	var mu sync.Mutex
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // little lives long
	var workers sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		workers.Go(func() {
			for ctx.Err() == nil {
				i := next.Add(1) - 1
				if i >= n {
					return
				}
				r := s.run(from+i, nil)
				if i%100 == 0 && r.Violation == "" {
					if again := s.run(from+i, nil); again.Hash != r.Hash {
						r.Violation = fmt.Sprintf("two runs differ: hash %x and %x", r.Hash, again.Hash)
					}
				}
				mu.Lock()
				if sum.add(r); sum.Failure != nil {
					next.Store(n)
				}
				mu.Unlock()
			}
		})
	}
	workers.Wait()
	if f := sum.Failure; f != nil {
		if s.smaller != nil {
			f.Scenario = fmt.Sprint(s.smaller(f.Seed))
		}
		return Report{Seed: f.Seed, Violation: f.Violation}.err()
	}
	for _, what := range s.rare {
		if sum.Seeds >= manySeeds && sum.Seen[what] == 0 {
			return fmt.Errorf("%q never happened in %d seeds: the simulation no longer reaches it", what, sum.Seeds)
		}
	}
	return ctx.Err()
}

// A Report is the outcome of a run.
type Report struct {
	Seed      uint64
	Hash      uint64 // equal for equal runs
	Steps     int
	Violation string
	End       time.Duration  // of simulated time
	Last      string         // the newest lines of the trace, if there is a violation
	Seen      map[string]int // how often each rare thing happened
}

func (r Report) err() error { return world.Report(r).Err() }

// Raft runs one seed of the Raft simulation. The trace, if not nil, gets every event.
func Raft(seed uint64, trace io.Writer) Report { return Report(raftsim.Run(seed, trace)) }

// Cluster runs one seed of the cluster simulation. The trace, if not nil, gets every event.
func Cluster(seed uint64, trace io.Writer) Report { return Report(clustersim.Run(seed, trace)) }

// One runs one seed of the cluster simulation with a single broker. The trace, if not nil, gets every event.
func One(seed uint64, trace io.Writer) Report { return Report(clustersim.RunOne(seed, trace)) }
