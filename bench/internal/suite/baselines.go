//go:build linux

package suite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
)

const limitsHelp = `Usage: teralog bench limits [flags]

Measures this machine's baselines: minimal programs that do only the work a broker
and client cannot avoid. Each row gives the median, minimum and maximum over the
rounds, and the CPU seconds per GB of the server and client processes. Server and
client get half of the cores each; the three servers of "three copies" share all.

  teralog bench limits
  teralog bench limits --only 'receive|fdatasync' --rounds 5 --dir /var/lib -o json

The longest pause is that of 2 seconds on every processor, with --quick of 0.2.
MB are 10^6 bytes and GB 10^9; KiB and MiB are powers of 1024. "16KiB x 16" are
batches of 16KiB, 16 of them in flight on one connection.
`

// A baselineCase is one thing that is measured.
type baselineCase struct {
	group, name string
	numbers     []number
	run         func(ctx context.Context, dir string, scale float64) (baseline.Round, error)
	newBytes    int64 // of new file that it writes
}

// A number is one of a round; its text follows the baseline's name.
type number struct {
	text, unit string
	of         func(baseline.Round) float64
}

var (
	rate     = []number{{"", "MB/s", func(r baseline.Round) float64 { return r.MBPerSecond }}}
	median   = []number{{"", "µs", func(r baseline.Round) float64 { return r.P50 }}}
	longest  = []number{{"", "µs", func(r baseline.Round) float64 { return r.Max }}}
	quantile = []number{
		{", P50", "µs", func(r baseline.Round) float64 { return r.P50 }},
		{", P99", "µs", func(r baseline.Round) float64 { return r.P99 }},
	}
)

// A baselineRow is what is said about one number.
type baselineRow struct {
	Group string `json:"group"`
	Name  string `json:"name"`
	Unit  string `json:"unit"`
	loadgen.Spread
	ServerCPU loadgen.Spread `json:"server_cpu_seconds_per_gb"`
	ClientCPU loadgen.Spread `json:"client_cpu_seconds_per_gb"`
	Rounds    []float64      `json:"rounds"`
}

// A limitsReport is the result of `bench limits`.
type limitsReport struct {
	Command string          `json:"command"`
	Started string          `json:"started"`
	Seconds float64         `json:"seconds"`
	Machine loadgen.Machine `json:"machine"`
	Dir     string          `json:"dir"`
	Rounds  int             `json:"rounds"`
	Quick   bool            `json:"quick"`
	Limits  []baselineRow   `json:"limits"`
}

// A baselineRun is one call of `bench limits`.
type baselineRun struct {
	dir    string
	only   *regexp.Regexp
	rounds int
	within time.Duration // no round begins that would end later; 0: however long it takes
	quick  bool
	format string
}

// Without --rounds a baseline is measured up to maxRounds times, and no longer
// than enough.
const (
	maxRounds = 5
	enough    = 110 * time.Second
)

// quickScale is the share of the work that --quick does.
const quickScale = 0.1

// RunLimits is the command `teralog bench limits`.
func RunLimits(ctx context.Context, args []string, _ loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l := baselineRun{format: "table"}
	f := cmdline.NewFlags(limitsHelp)
	f.StringVar(&l.dir, "dir", os.TempDir(), "directory for temporary files")
	only := f.String("only", "", "only baselines that match this regular expression, ignoring case")
	f.IntVar(&l.rounds, "rounds", 0, "repetitions per probe (default: up to 5, within 2 minutes in total)")
	f.BoolVar(&l.quick, "quick", false, "one round of a tenth of the work, in less than 20 seconds")
	f.Output(&l.format, "table or json", "table", "json")
	switch err := f.Parse(args, out); {
	case err != nil:
		return err
	case f.IsSet("rounds") && (l.rounds < 1 || l.rounds > 1000):
		return cmdline.Usage(fmt.Errorf("--rounds %d: expected 1 to 1000", l.rounds))
	case f.IsSet("rounds"):
	case l.quick:
		l.rounds = 1
	default:
		l.rounds, l.within = maxRounds, enough
	}
	var err error
	if l.only, err = regexp.Compile("(?i)" + *only); err != nil {
		return cmdline.Usage(fmt.Errorf("--only: %w", err))
	}
	chosen := l.chosen(baselines())
	if len(chosen) == 0 {
		return cmdline.Usage(fmt.Errorf("no baseline's name matches %q; they are:%s", *only, names(baselines())))
	}
	if err := enoughSpace(l.dir, spaceNeeded); err != nil {
		return err
	}
	started := time.Now()
	measured, err := l.measure(ctx, chosen, loadgen.NewDisplay(notes, false))
	if err != nil {
		return err
	}
	report := limitsReport{Command: strings.Join(append([]string{"teralog bench limits"}, args...), " "), Started: started.UTC().Format(time.RFC3339),
		Machine: loadgen.MachineOf(l.dir), Dir: l.dir, Rounds: len(measured[0]), Quick: l.quick}
	report.Seconds = time.Since(started).Seconds()
	for i, c := range chosen {
		report.Limits = append(report.Limits, c.rows(measured[i])...)
	}
	if l.format == "json" {
		return loadgen.WriteJSON(out, report)
	}
	return report.table(out)
}

func (l *baselineRun) chosen(all []baselineCase) (some []baselineCase) {
	for _, one := range all {
		if l.only.MatchString(one.group + ": " + one.name) {
			some = append(some, one)
		}
	}
	return some
}

func names(all []baselineCase) string {
	var b strings.Builder
	for _, one := range all {
		fmt.Fprintf(&b, "\n  %s: %s", one.group, one.name)
	}
	return b.String()
}

// spaceNeeded is what the longest file takes, and as much as a disk should
// have left.
const spaceNeeded = 4 << 30

// enoughSpace returns an error unless the disk of dir has so many bytes free.
func enoughSpace(dir string, bytes int64) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("--dir %s: %w", dir, err)
	}
	if free := int64(st.Bavail) * st.Bsize; free < bytes {
		return fmt.Errorf("%s has %.1f GB free and %.1f GB are needed: free some space, or name another --dir", dir, float64(free)/1e9, float64(bytes)/1e9)
	}
	return nil
}

// measure runs each baseline once a round and returns the rounds of each, as many
// of all.
func (l *baselineRun) measure(ctx context.Context, chosen []baselineCase, d *loadgen.Display) ([][]baseline.Round, error) {
	defer d.Clear()
	scale := 1.0
	if l.quick {
		scale = quickScale
	}
	measured := make([][]baseline.Round, len(chosen))
	started := time.Now()
	for n := range l.rounds {
		if passed := time.Since(started); n > 0 && l.within > 0 && passed+passed/time.Duration(n) > l.within {
			break
		}
		for i, c := range chosen {
			d.Bar(fmt.Sprintf("round %d of %d: %s, %s", n+1, l.rounds, c.group, c.name), float64(n*len(chosen)+i)/float64(l.rounds*len(chosen)))
			r, err := c.measure(ctx, l.dir, scale)
			if err != nil {
				return nil, fmt.Errorf("%s, %s: %w", c.group, c.name, err)
			}
			measured[i] = append(measured[i], r)
		}
	}
	return measured, nil
}

func (c *baselineCase) measure(ctx context.Context, dir string, scale float64) (baseline.Round, error) {
	release, err := host.WarmMemory(ctx, int64(float64(c.newBytes)*scale))
	if err != nil {
		return baseline.Round{}, err
	}
	defer release()
	return c.run(ctx, dir, scale)
}

// rows returns a row for each number.
func (c *baselineCase) rows(rounds []baseline.Round) (rows []baselineRow) {
	spread := func(of func(baseline.Round) float64) (values []float64, s loadgen.Spread) {
		for _, r := range rounds {
			values = append(values, of(r))
		}
		return values, loadgen.SpreadOf(values)
	}
	for _, f := range c.numbers {
		row := baselineRow{Group: c.group, Name: c.name + f.text, Unit: f.unit}
		row.Rounds, row.Spread = spread(f.of)
		_, row.ServerCPU = spread(func(r baseline.Round) float64 { return r.ServerCPU })
		_, row.ClientCPU = spread(func(r baseline.Round) float64 { return r.ClientCPU })
		rows = append(rows, row)
	}
	return rows
}

func (r *limitsReport) table(out io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%v\ncommit %s, files in %s, %s, %.0f s\n", r.Machine, r.Machine.Commit, r.Dir, loadgen.Plural(r.Rounds, "round"), r.Seconds)
	wide := 0
	for _, row := range r.Limits {
		wide = max(wide, utf8.RuneCountInString(row.Name))
	}
	group := ""
	for _, row := range r.Limits {
		if row.Group != group {
			group = row.Group
			fmt.Fprintf(&b, "\n%-*s  %9s %9s %9s %5s  %8s %8s\n", wide+2, group, "median", "min", "max", "", "server", "client")
		}
		fmt.Fprintf(&b, "  %-*s  %9s %9s %9s %5s  %8s %8s\n", wide, row.Name, loadgen.Short(row.Median), loadgen.Short(row.Min), loadgen.Short(row.Max), row.Unit, cpu(row.ServerCPU), cpu(row.ClientCPU))
	}
	fmt.Fprintln(&b, "\nserver, client: median CPU seconds per GB of that side's process")
	_, err := io.WriteString(out, b.String())
	return err
}

func cpu(s loadgen.Spread) string {
	if s.Max == 0 {
		return "-"
	}
	return fmt.Sprintf("%.3f", s.Median)
}

// RunProbe is the hidden command that runs one side of a baseline.
func RunProbe(_ context.Context, args []string, _ loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	err := baseline.Run(args, out)
	if errors.Is(err, baseline.ErrTask) {
		return cmdline.Usage(err)
	}
	return err
}
