//go:build linux

package suite

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/testkit/launch"
	"github.com/teralog/teralog/internal/text/units"
)

const suiteHelp = `Usage: teralog bench suite [flags]

Measures each workload against this machine's baseline for the same load: minimal
programs that do only the unavoidable work. The two alternate, and the result is
the median of their ratios. When time is short, extra pairs go to workloads whose
results lie on both sides of their floor.

  teralog bench suite
  teralog bench suite --only 'produce*1 MiB|three replicas'
  teralog bench suite --long

It takes about 20 minutes, --long about 50, and --quick less than one. --quick
checks results at a small scale and does not judge speed. With --only or --quick,
only explicitly named files are written. Most workloads need 3 to 8 GiB of disk,
those of --long up to 40; one that does not fit is skipped, with exit status 1.
`

// A suite is one run of `bench suite`.
type suite struct {
	start       loadgen.Start
	dir         string // for everything that is written on the way
	quick, long bool
	only        string
	most        int           // pairs of a trial
	budget      time.Duration // for everything
	cold        bool          // memory is left as it is
	now         func() time.Time

	format, json, html, markdown string
}

// Markers between which the tables stand in a document.
const (
	beginTables, endTables         = "<!-- bench suite: begin -->", "<!-- bench suite: end -->"
	beginLongTables, endLongTables = "<!-- bench suite --long: begin -->", "<!-- bench suite --long: end -->"
)

// RunSuite is the command `teralog bench suite`.
func RunSuite(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	s := &suite{start: start, most: 5, budget: 20 * time.Minute, format: "table", now: time.Now}
	f := cmdline.NewFlags(suiteHelp)
	f.BoolVar(&s.long, "long", false, "the long workloads instead: open loop for minutes, cold backlog, past write-back, 10,000 partitions, soak")
	f.BoolVar(&s.quick, "quick", false, "a smoke test")
	f.StringVar(&s.only, "only", "", "only workloads whose section and name match this case-insensitive pattern; * matches anything, | separates alternatives")
	f.IntVar(&s.most, "pairs", s.most, "pairs of engine and baseline a workload, if time allows")
	f.Var(flagset.Duration(&s.budget), "time", "total time budget; fewer pairs run when it is short")
	f.BoolVar(&s.cold, "cold-memory", false, "do not pre-fault free memory before each pair; virtual machines then pay for first-touch page faults")
	f.StringVar(&s.dir, "dir", "", "where the brokers' directories are made (by default the directory for temporary files)")
	f.Output(&s.format, "table or json", "table", "json")
	f.StringVar(&s.json, "json", "", "write the rows to this file (by default bench-suite.json)")
	f.StringVar(&s.html, "html", "", "write an HTML report to this file (by default bench-suite.html)")
	f.StringVar(&s.markdown, "markdown", "", "put the tables into this file, between its marker lines (by default BENCHMARKS.md, if it has them)")
	quiet := f.Bool("q", false, "show no progress")
	if err := f.Parse(args, out); err != nil {
		return err
	}
	if s.most < 1 || s.most > 100 {
		return cmdline.Usage(fmt.Errorf("--pairs %d: expected 1 to 100", s.most))
	}
	if s.long && !f.IsSet("time") {
		s.budget = time.Hour
	}
	s.fileNames()
	if s.markdown != "" {
		if _, err := s.document(""); err != nil { // before the long run
			return cmdline.Usage(fmt.Errorf("--markdown %s: %w", s.markdown, err))
		}
	}
	temp, err := os.MkdirTemp(s.dir, "teralog-suite-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	s.dir = temp
	d := loadgen.NewDisplay(notes, *quiet)
	report, err := s.run(ctx, d)
	if ctx.Err() != nil {
		return cmdline.ErrInterrupted
	}
	if err != nil {
		return err
	}
	report.Command = strings.Join(append([]string{"teralog bench suite"}, args...), " ")
	return errors.Join(s.write(report, out), report.err())
}

// fileNames fills in the files that are written without being named.
func (s *suite) fileNames() {
	if s.only != "" || s.quick {
		return
	}
	name := "bench-suite"
	if s.long {
		name += "-long"
	}
	s.json, s.html = cmp.Or(s.json, name+".json"), cmp.Or(s.html, name+".html")
	if s.markdown == "" {
		s.markdown = "BENCHMARKS.md"
		if _, err := s.document(""); err != nil {
			s.markdown = ""
		}
	}
}

// document returns what --markdown names with the tables in it.
func (s *suite) document(tables string) (string, error) {
	old, err := os.ReadFile(s.markdown)
	if err != nil {
		return "", err
	}
	if s.long {
		return between(string(old), beginLongTables, endLongTables, tables)
	}
	return between(string(old), beginTables, endTables, tables)
}

// chosen returns the trials to run.
func (s *suite) chosen() ([]trial, error) {
	all := trials()
	if s.long {
		all = longTrials()
	}
	all = slices.DeleteFunc(all, func(t trial) bool {
		return s.quick && !s.long && !t.quick || s.only != "" && !fits(s.only, t.section+" "+t.name)
	})
	if len(all) == 0 {
		return nil, cmdline.Usage(fmt.Errorf("no workload matches --only %q; teralog bench suite lists them in its report", s.only))
	}
	return all, nil
}

// fits reports whether the parts of a pattern between its stars stand in a
// text, in their order. A bar separates alternative patterns.
func fits(pattern, text string) bool {
	if first, rest, ok := strings.Cut(pattern, "|"); ok {
		return fits(first, text) || fits(rest, text)
	}
	text = strings.ToLower(text)
	for part := range strings.SplitSeq(strings.ToLower(pattern), "*") {
		at := strings.Index(text, part)
		if at < 0 {
			return false
		}
		text = text[at+len(part):]
	}
	return true
}

// run runs the trials and makes rows of them.
func (s *suite) run(ctx context.Context, d *loadgen.Display) (*suiteReport, error) {
	ts, err := s.chosen()
	if err != nil {
		return nil, err
	}
	began := s.now()
	if s.quick {
		s.most, s.cold = 1, true
	}
	machine := loadgen.MachineOf(s.dir)
	report := &suiteReport{Started: began.UTC().Format(time.RFC3339), Commit: machine.Commit, Machine: machine, Warm: !s.cold, Long: s.long, Quick: s.quick}
	for _, x := range s.rounds(ctx, ts, began.Add(s.budget), d) {
		report.add(&x)
	}
	if s.quick && ctx.Err() == nil {
		d.Say("records checked one by one while their broker is killed")
		if err := s.check(ctx); err != nil {
			report.failures = append(report.failures, fmt.Errorf("verify: %w", err))
		}
	}
	report.Seconds = s.now().Sub(began).Seconds()
	return report, ctx.Err()
}

// A series is the pairs of a trial so far. Its takes is what the last one took.
type series struct {
	trial
	baselines, engines []*outcome
	err                error // has ended it
}

// lacks returns how many more pairs it gets where others have most.
func (x *series) lacks(most int) int {
	if x.err != nil {
		return 0
	}
	if !x.inDoubt() {
		most = min(most, cmp.Or(x.pairs, most))
	}
	return most - len(x.engines)
}

// inDoubt reports whether some figure has pairs on both sides of its floor.
func (x *series) inDoubt() bool {
	return slices.ContainsFunc(x.figures, func(f figureOf) bool {
		r := f.row(x.section, x.name, x.against, x.baselines, x.engines)
		below := func(v float64) bool { return standing(v, r.Floor, r.Aim, r.Higher) == BelowFloor }
		return r.Spread != nil && below(r.Spread.Min) != below(r.Spread.Max)
	})
}

// needs returns how much time there must be for another pair of x to be begun. A third
// pair cannot move the median of two that agree across the floor, so those in doubt come first.
func (s *suite) needs(x *series, all []series) time.Duration {
	need := 2 * x.takes
	if len(x.engines) < 2 || x.inDoubt() {
		return need
	}
	for i := range all {
		if other := &all[i]; other.inDoubt() {
			need += other.takes * time.Duration(other.lacks(s.most))
		}
	}
	return need
}

// rounds gives each trial a pair, then each another one, and so on: a bad minute of
// the machine spoils one pair of many trials, which their medians pass over, and not all
// of one. After the first round a pair is begun only if there is the time it needs until end.
func (s *suite) rounds(ctx context.Context, ts []trial, end time.Time, d *loadgen.Display) []series {
	defer d.Clear()
	all := make([]series, len(ts))
	for i := range ts {
		all[i].trial = ts[i]
	}
	began := s.now()
	for round := range s.most {
		for i := range all {
			x, now := &all[i], s.now()
			if ctx.Err() != nil || x.lacks(s.most) == 0 || round > 0 && now.Add(s.needs(x, all)).After(end) {
				continue
			}
			passed, left := now.Sub(began), s.left(all, end.Sub(now))
			d.Say("round %d, %2d/%d %s, %s: about %v left", round+1, i+1, len(all), strings.ToLower(x.section), x.name, left.Round(10*time.Second))
			x.err = s.pair(ctx, x, func(side string) { d.Bar(side, loadgen.Over(passed.Seconds(), (passed+left).Seconds())) })
			x.takes = s.now().Sub(now)
			if x.err != nil && ctx.Err() == nil {
				d.Say("      failed: %v", x.err)
			}
		}
	}
	return all
}

// left returns about how long the rounds will go on, which have so much time.
func (s *suite) left(all []series, have time.Duration) time.Duration {
	var must, may time.Duration
	for _, x := range all {
		if s.quick {
			x.takes = 4 * time.Second
		}
		must += x.takes * time.Duration(max(x.lacks(1), 0))
		may += x.takes * time.Duration(x.lacks(s.most))
	}
	return max(must, min(may, have))
}

// pair runs baseline and engine of a trial in turn, and adds both to its series or none.
func (s *suite) pair(ctx context.Context, x *series, tell func(side string)) error {
	if err := enoughSpace(s.dir, s.scaled(x.space())); err != nil {
		return err
	}
	tell("warming memory")
	release, err := s.warm(ctx, cmp.Or(x.caches, usualCache))
	if err != nil {
		return err
	}
	defer release()
	baselines := x.baselines
	measure := func(baseline side) error {
		tell("baseline")
		l, err := baseline(ctx, s)
		if err != nil {
			return fmt.Errorf("baseline: %w", err)
		}
		baselines = append(baselines, l)
		return nil
	}
	if x.baseline != nil {
		if err := measure(x.baseline); err != nil {
			return err
		}
	}
	tell("Teralog")
	e, err := x.engine(ctx, s)
	if err == nil && x.baselineFor != nil {
		err = measure(x.baselineFor(e))
	}
	if err == nil {
		x.baselines, x.engines = baselines, append(x.engines, e)
	}
	return err
}

// warm is warmMemory, unless memory is to be left as it is.
func (s *suite) warm(ctx context.Context, bytes int64) (release func(), err error) {
	if s.cold {
		return func() {}, nil
	}
	return host.WarmMemory(ctx, bytes)
}

// bench runs a workload as a child, so that each run begins alike and its
// client's CPU time is the load's alone, and sees to it that its result is
// right. The command in it is what a person may type.
func (s *suite) bench(ctx context.Context, workload string, args ...string) (*outcome, error) {
	if workload != "idle" && !slices.Contains(args, "--flush") { // the baselines of such a trial wait for no disk either
		args = slices.Concat(args, []string{"--flush", "async"})
	}
	all := slices.Concat(args, []string{"-q", "-o", "json"})
	if !slices.Contains(args, "--server") {
		all = append(all, "--dir", s.dir)
	}
	out, err := runChild(ctx, workload, all...)
	if err != nil {
		return nil, err
	}
	var o outcome
	if err := json.Unmarshal(out, &o.Result); err != nil {
		return nil, fmt.Errorf("bench %s: its result: %w", workload, err)
	}
	o.Command = "teralog bench " + workload + " " + strings.Join(args, " ")
	return &o, o.wrong()
}

// wrong says what no result may have, however slow the machine is.
func (o *outcome) wrong() error {
	switch {
	case o.Errors > 0:
		return fmt.Errorf("%d records were not acknowledged", o.Errors)
	case o.TailMissing != 0:
		return fmt.Errorf("%d records did not reach the consumers", o.TailMissing)
	case o.Records == 0 && o.Idle == nil:
		return errors.New("no record was transferred")
	}
	return nil
}

// What --quick makes of amounts: all of them small, none of them 0.

const quickShare = 50

func (s *suite) scaled(n int64) int64 {
	if s.quick {
		return max(n/quickShare, 1)
	}
	return n
}

// slowed is a rate that any machine reaches.
func (s *suite) slowed(rate int64) int64 {
	if s.quick {
		return max(rate/quickShare, 1)
	}
	return rate
}

func (s *suite) lasting(d time.Duration) string { return units.FormatDuration(s.shortened(d)) }

// shortened is a time, of a second at most if all is small.
func (s *suite) shortened(d time.Duration) time.Duration {
	if s.quick {
		return min(d, time.Second)
	}
	return d
}

// runChild runs `teralog bench` in a process of its own, and returns its output.
func runChild(ctx context.Context, workload string, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, launch.Self(), append([]string{"bench", workload}, args...)...)
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) } // so that it stops its broker
	cmd.WaitDelay = 20 * time.Second
	cmd.SysProcAttr = &unix.SysProcAttr{Pdeathsig: unix.SIGKILL}
	var notes bytes.Buffer
	cmd.Stderr = &notes
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("bench %s: %s", workload, cmp.Or(strings.TrimSpace(notes.String()), err.Error()))
	}
	return out, nil
}
