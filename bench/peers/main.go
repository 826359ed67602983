// Peers measures Teralog beside other logs on one machine, in turn: each
// system with its own tool, at the same record sizes and the same durability.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/bench/peers/measure"
)

func main() { measure.Main("peers", run) }

const help = `Usage: go run . [flags]      (in bench/peers)

Measures Teralog, NATS JetStream and Redis Streams in turn on this machine and
prints a table. An unavailable peer is skipped, and the table says so.
Everything runs on loopback; its files are removed afterwards.

  go run . -quick
  go run . -only 'consume' -o markdown

Flags:
`

func run(ctx context.Context, args []string) error {
	f := flag.NewFlagSet("", flag.ContinueOnError)
	f.Usage = func() {
		fmt.Fprint(f.Output(), help)
		f.PrintDefaults()
	}
	rounds := f.Int("rounds", 5, "rounds per workload")
	seconds := f.Float64("seconds", 3, "target duration of a run, excluding setup")
	quick := f.Bool("quick", false, "smoke test: one round of short runs")
	only := f.String("only", "", "only variants whose \"LOAD/SYSTEM\" matches this `regexp`, such as 'produce 100 B$|/redis'")
	dir := f.String("dir", "", "where the systems keep their files (by default the directory for temporary files)")
	format := f.String("o", "text", "text, json or markdown")
	binary := f.String("teralog", "", "the teralog binary (by default it is built from this tree)")
	first := f.Bool("first", false, "measure only the first variant of each system")
	rate := f.Int("rate", 0, "instead measure latency at this many records per second, and failover time; prints Markdown")
	within := f.Duration("within", time.Hour, "stop after this time and report partial results")
	if err := f.Parse(args); err != nil {
		return err
	}
	print, known := formats[*format]
	match, err := regexp.Compile(*only)
	switch {
	case f.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", f.Arg(0))
	case !known:
		return fmt.Errorf("-o %q: must be text, json or markdown", *format)
	case err != nil:
		return fmt.Errorf("-only: %w", err)
	case *rate < 0 || *rate > 1e6:
		return errors.New("-rate must be 0 to 1000000")
	case *rounds < 1 || *seconds <= 0 || *seconds > 60:
		return errors.New("-rounds must be at least 1, -seconds above 0 and at most 60")
	}
	less := 1
	if *quick {
		*rounds, *seconds, less = 1, 0.5, 10
	}
	ctx, cancel := context.WithTimeout(ctx, *within)
	defer cancel()

	home, err := os.MkdirTemp(*dir, "teralog-peers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	bin := filepath.Join(home, "bin")
	if err := os.Mkdir(bin, 0o755); err != nil {
		return err
	}
	r := report{Command: measure.CommandLine("go run .", args), Date: time.Now().UTC().Format(time.DateOnly), Commit: commit(ctx), Skipped: []string{}, Losses: []string{}}
	if r.Machine, err = measure.Describe(home); err != nil {
		return err
	}
	b, systems := lab{home, *seconds, less, *first}, r.ready(ctx, bin, tera(*binary), match)
	if *rate > 0 {
		return b.comparePaced(ctx, os.Stdout, slices.DeleteFunc(systems, func(s system) bool { return s.connect == nil }), *rounds, *rate)
	}
	r.measure(ctx, b, *rounds, match, systems)
	if len(r.Rows) == 0 {
		return fmt.Errorf("nothing was measured; skipped: %q", r.Skipped)
	}
	r.compare()
	return print(os.Stdout, &r)
}

// commit names the state of the tree.
func commit(ctx context.Context) string {
	out, err := exec.CommandContext(ctx, "git", "-C", root, "describe", "--always", "--dirty").Output()
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(out))
}

// ready builds or finds the systems. Those that cannot be had are skipped.
func (r *report) ready(ctx context.Context, bin string, teralog tera, only *regexp.Regexp) (systems []system) {
	for _, s := range []struct {
		name string
		get  func(context.Context, string) (system, error)
	}{{"teralog", teralog.system}, {"jetstream", jetStream}, {"redis", redisStreams}} {
		if !slices.ContainsFunc(loads, func(l load) bool { return only.MatchString(l.name + "/" + s.name) }) {
			continue
		}
		fmt.Fprintf(os.Stderr, "%s: making ready\n", s.name)
		sys, err := s.get(ctx, bin)
		if err != nil {
			r.skip(s.name, err)
			continue
		}
		systems = append(systems, sys)
	}
	return systems
}

func (r *report) skip(name string, err error) {
	r.Skipped = append(r.Skipped, fmt.Sprintf("%s: %v", name, err))
	fmt.Fprintf(os.Stderr, "%s: skipped: %v\n", name, err)
}

// measure takes the loads one after the other, and in each the systems in
// turn, round by round: what changes on the machine changes for all of them.
func (r *report) measure(ctx context.Context, b lab, rounds int, only *regexp.Regexp, systems []system) {
	for _, l := range loads {
		first := len(r.Rows)
		var turn []func(*row)
		for _, sys := range systems {
			if !only.MatchString(l.name + "/" + sys.name) {
				continue
			}
			for _, w := range sys.ways(l) {
				r.Rows = append(r.Rows, row{
					Load: l.name, System: sys.name, Version: sys.version, How: w.how, Ack: w.ack, LatencyOf: w.latency,
					size: l.size, single: l.single, Failures: []string{},
				})
				turn = append(turn, func(to *row) { b.round(ctx, sys, l, w, to) })
				if b.firstOnly {
					break
				}
			}
		}
		for n := range rounds {
			for i, measure := range turn {
				if ctx.Err() != nil {
					break
				}
				to := &r.Rows[first+i]
				fmt.Fprintf(os.Stderr, "%s, round %d of %d: %s: ", to.Load, n+1, rounds, to.How)
				measure(to)
			}
		}
	}
	if err := ctx.Err(); err != nil {
		r.Skipped = append(r.Skipped, fmt.Sprintf("what is missing below: %v", context.Cause(ctx)))
	}
}

// tries is how often a run is begun before its round goes without it. Under
// load, the tools of peers give up at times.
const tries = 3

// round makes one run and adds it to a row.
func (b lab) round(ctx context.Context, sys system, l load, w way, to *row) {
	for range tries {
		s, err := b.measure(ctx, sys, l, w)
		if err == nil {
			fmt.Fprintf(os.Stderr, "%s records/s, broker %s s/GB\n", measure.Short(s.RecordsPerSecond), measure.Short(s.BrokerPerGB))
			to.Samples = append(to.Samples, s)
			return
		}
		fmt.Fprintln(os.Stderr, err)
		if ctx.Err() != nil {
			return
		}
		to.Failures = append(to.Failures, err.Error())
	}
	to.Samples = append(to.Samples, sample{})
}
