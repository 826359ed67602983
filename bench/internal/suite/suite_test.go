//go:build linux

package suite

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/report/reporttest"
	"github.com/teralog/teralog/internal/cli/exitcode"
)

// TestTrials holds the tables of workloads to what rows need.
func TestTrials(t *testing.T) {
	f := func(ts []trial, most time.Duration) {
		t.Helper()
		names, total := map[string]bool{}, time.Duration(0)
		sections := []string{}
		for _, x := range ts {
			total += x.takes * time.Duration((&series{trial: x}).lacks(5))
			if x.engine == nil || len(x.figures) == 0 || x.takes == 0 || (x.baseline == nil && x.baselineFor == nil) != (x.against == "") {
				t.Errorf("%s lacks something: %+v", x.name, x)
			}
			if len(sections) == 0 || sections[len(sections)-1] != x.section {
				sections = append(sections, x.section)
			}
			for _, g := range x.figures {
				name := x.section + x.name + g.name
				if names[name] {
					t.Errorf("%s: %s is there twice", x.name, g.name)
				}
				names[name] = true
				if g.of == nil || g.unit == "" || g.higher && g.target < g.floor || !g.higher && g.target > g.floor {
					t.Errorf("%s: %s asks for floor %v and target %v", x.name, g.name, g.floor, g.target)
				}
				if v := g.of(&outcome{}); v != nil && *v != 0 {
					t.Errorf("%s: %s of nothing is %v", x.name, g.name, *v)
				}
			}
		}
		slices.Sort(sections)
		if len(slices.Compact(sections)) != len(sections) {
			t.Errorf("a section is begun twice: %q", sections)
		}
		if total > most {
			t.Errorf("all take %v, not %v", total, most)
		}
	}

	f(trials(), 20*time.Minute)
	f(longTrials(), time.Hour)
}

func TestFits(t *testing.T) {
	f := func(pattern, text string, want bool) {
		t.Helper()
		if got := fits(pattern, text); got != want {
			t.Fatalf("fits(%q, %q) = %t", pattern, text, got)
		}
	}

	f("", "Produce 100 B", true)
	f("produce", "Produce 100 B", true)
	f("prod*100", "Produce 100 B", true)
	f("100*prod", "Produce 100 B", false)
	f("*b*", "Produce 100 B", true)
	f("produce 1 KiB", "Produce 100 B", false)
	f("consume|100*b", "Produce 100 B", true)
	f("consume|1 KiB", "Produce 100 B", false)
	f("o*o", "one", false) // a letter counts once
}

func TestWrong(t *testing.T) {
	f := func(o outcome, want string) {
		t.Helper()
		err := o.wrong()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Fatalf("%v, want %q", err, want)
		}
	}
	f(outcome{Result: loadgen.Result{Records: 1}}, "")
	f(outcome{Result: loadgen.Result{Idle: &loadgen.Idle{}}}, "")
	f(outcome{}, "no record was transferred")
	f(outcome{Result: loadgen.Result{Records: 9, Errors: 1}}, "1 records were not acknowledged")
	f(outcome{Result: loadgen.Result{Records: 9, TailMissing: 2}}, "2 records did not reach")
	f(outcome{Result: loadgen.Result{Records: 9, TailMissing: -2}}, "did not reach") // more than there are is as wrong
}

func TestGrowth(t *testing.T) {
	f := func(want float64, memory ...int64) {
		t.Helper()
		var r outcome
		for _, m := range memory {
			r.Intervals = append(r.Intervals, loadgen.Interval{BrokerMemory: m})
		}
		if got := growth(&r); (got == nil) != (want == 0) || got != nil && *got != want {
			t.Fatalf("%s, want %v", orNone(got), want)
		}
	}
	f(0)
	f(0, 1, 2, 3)
	f(0, 1, 2, 9, 9, 9, 9, 9, 9, 9, 0) // not known is not little
	f(1.5, 1, 2, 9, 9, 9, 9, 9, 9, 9, 3)
	f(2, 1, 1, 4, 2, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 9, 4, 8)
	f(1.4, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 9, 5) // what is held for a while counts
}

// TestFlow: a load that lingers has room in a batch for what falls due meanwhile, and its
// baseline has batches of that much, its window and its linger.
func TestFlow(t *testing.T) {
	f := func(x flow, flags string, batch int64) {
		t.Helper()
		if got := strings.Join(x.flags(), " "); got != flags || x.batch() != batch {
			t.Errorf("%+v: %q and batches of %d, want %q and %d", x, got, x.batch(), flags, batch)
		}
		p := x.task("", time.Second)
		if window := int64(p.Window * p.Batch); p.Linger != x.linger || window > loadgen.MaxWindow || window <= loadgen.MaxWindow-batch {
			t.Errorf("%+v: its baseline lingers for %v with a window of %d", x, p.Linger, window)
		}
	}
	f(flow{record: 1 << 10, rate: 250_000}, "", 64<<10)
	f(flow{record: 1 << 10, rate: 250_000, linger: time.Millisecond}, "--linger 1ms --batch 1MiB", 500<<10)
	f(flow{record: 1 << 10, rate: 5_000, linger: time.Millisecond}, "--linger 1ms --batch 1MiB", 64<<10)
	f(flow{record: 100, rate: 1_000_000, linger: time.Millisecond, orders: true}, "--linger 1ms --batch 1MiB --keys 100000 --headers", 2000*(100+8+33))
}

// TestWindowBytes checks that a window of so many batches is what the load's
// own default makes of it.
func TestWindowBytes(t *testing.T) {
	for _, record := range []int64{100, 1 << 10} {
		for _, batch := range []int64{16 << 10, 64 << 10, 1 << 20} {
			l := loadgen.Load{Size: record, Batch: batch}
			if got := windowBytes(record, batch, 8); got != loadgen.Text(l.Window()) {
				t.Errorf("records of %d in batches of %d: %s, and the load takes %d", record, batch, got, l.Window())
			}
		}
	}
}

// TestValuesOf checks the share of a batch that is values.
func TestValuesOf(t *testing.T) {
	o := valuesOf(baseline.Round{MBPerSecond: 1000, ServerCPU: 0.5, P50: 7, P99: 8}, 100, 64<<10)
	if o.MBPerSecond < 900 || o.MBPerSecond > 950 || o.Latency.P50 != 7 || o.Latency.P99 != 8 {
		t.Fatalf("%+v", o)
	}
	if got := o.MBPerSecond * *o.BrokerCPUPerGB; got < 499.9 || got > 500.1 { // the server's cores, whatever is counted
		t.Fatalf("%v", got)
	}
}

// aReport has rows of every standing.
func aReport() *suiteReport {
	v := func(x float64) *float64 { return &x }
	pairs := []Pair{{Limit: v(100), Engine: 90}, {Limit: v(100), Engine: 85}}
	return &suiteReport{Started: "2026-01-02T03:04:05Z", Command: "teralog bench suite --only '<x>'", Commit: "0123456789ab", Seconds: 90, Rows: []Row{
		{Section: "One", Workload: "<fast>", Unit: "MB/s", Higher: true, Limit: v(100), Engine: v(87.5), Ratio: v(0.875), Spread: &loadgen.Spread{Median: 0.875, Min: 0.85, Max: 0.9}, Floor: 0.6, Aim: 0.85,
			Against: "the least", Standing: MeetsAim, Pairs: pairs, Command: "teralog bench produce"},
		{Section: "One", Workload: "slow", Unit: "s/GB", Limit: v(1), Engine: v(90), Ratio: v(90), Spread: &loadgen.Spread{Median: 90, Min: 80, Max: 1000}, Floor: 2, Aim: 1.25, Against: "x", Standing: BelowFloor, Pairs: pairs},
		{Section: "Two", Workload: "fair", Unit: "µs", Engine: v(150), Spread: &loadgen.Spread{Median: 150, Min: 150, Max: 150}, Floor: 200, Aim: 110, Standing: MeetsFloor, Pairs: []Pair{{Engine: 150}}},
		{Section: "Two", Workload: "gone", Unit: "s", Floor: 2, Aim: 1, Standing: NotMeasured, Why: "no <disk>"},
	}, failures: []error{errors.New("gone: no <disk>")}}
}

// TestSuiteReport writes a report in all its forms.
// TestCourse: the seconds of a run are kept and drawn for a figure that asks for it, and
// for no other.
func TestCourse(t *testing.T) {
	run := &outcome{MBPerSecond: 1, Intervals: []loadgen.Interval{{At: 1, Seconds: 1, BrokerMemory: 23e6}, {At: 2, Seconds: 1, BrokerMemory: 26e6}}}
	r := new(suiteReport)
	r.add(&series{trial: trial{figures: []figureOf{throughput(1, 1), throughput(1, 1).drawn((*loadgen.Result).MemoryOverTime)}}, engines: []*outcome{run, run}})
	var page strings.Builder
	rows, err := json.Marshal(r)
	if err = errors.Join(err, r.page().Write(&page)); err != nil {
		t.Fatal(err)
	}
	if n := bytes.Count(rows, []byte(`"broker_memory_bytes":26000000`)); n != 2 {
		t.Errorf("the seconds of %d pairs in %s", n, rows)
	}
	if n := reporttest.Elements(t, page.String())["figure"]; n != 2 || !strings.Contains(page.String(), "pair 2, second by second") {
		t.Errorf("%d drawings in %s", n, &page)
	}
}

func TestSuiteReport(t *testing.T) {
	dir := t.TempDir()
	name := func(s string) string { return filepath.Join(dir, s) }
	if err := os.WriteFile(name("B.md"), []byte("# Before\n"+beginTables+"\nold\n"+endTables+"\nafter\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	s := &suite{format: "table", json: name("s.json"), html: name("s.html"), markdown: name("B.md")}
	r := aReport()
	var out bytes.Buffer
	if err := s.write(r, &out); err != nil {
		t.Fatal(err)
	}
	says := func(text string, wants ...string) {
		t.Helper()
		for _, w := range wants {
			if !strings.Contains(text, w) {
				t.Fatalf("nothing says %q in:\n%s", w, text)
			}
		}
	}
	read := func(s string) string {
		b, err := os.ReadFile(name(s))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	says(out.String(), "ONE", "<fast>", "meets target", "not measured: no <disk>", "4 figures: 1 at the target or better, 1 between floor and target, 1 below the floor, 1 not measured.")
	md := read("B.md")
	says(md, "# Before\n"+beginTables+"\n", endTables+"\nafter\n", "### Two", "0123456789ab", "`teralog bench suite --only '<x>'`")
	if strings.Contains(md, "old") {
		t.Fatalf("%s", md)
	}
	page := read("s.html")
	n := reporttest.Elements(t, page)
	if n["svg"] != 3 || n["details"] != 4 || n["script"] != 0 {
		t.Fatalf("%v", n)
	}
	says(page, "&lt;fast&gt;", "no &lt;disk&gt;", "0.85 to 0.90", "meets floor", "teralog bench produce", "The baseline: the least.")

	var rows struct {
		Rows []map[string]any
	}
	if err := json.Unmarshal([]byte(read("s.json")), &rows); err != nil {
		t.Fatal(err)
	}
	for _, row := range rows.Rows {
		for _, key := range []string{"workload", "limit", "engine", "ratio", "spread", "floor", "aim"} {
			if _, there := row[key]; !there {
				t.Errorf("%v has no %s", row["workload"], key)
			}
		}
	}
	if err := r.err(); err == nil || !strings.Contains(err.Error(), "1 workload failed") {
		t.Fatal(err)
	}
	r.failures = nil
	if err := r.err(); err != nil {
		t.Fatalf("slow is no failure, but %v", err)
	}
}

// TestSuiteCommand checks what is refused before anything is measured.
func TestSuiteCommand(t *testing.T) {
	t.Chdir(t.TempDir())
	f := func(want string, args ...string) {
		t.Helper()
		var out bytes.Buffer
		err := RunSuite(t.Context(), args, nil, nil, &out, io.Discard)
		if exitcode.Of(err) != exitcode.Usage || !strings.Contains(err.Error(), want) {
			t.Fatalf("%q: %v, want %q", args, err, want)
		}
	}
	f("did you mean --quick", "--quik")
	f("--pairs 0", "--pairs", "0")
	f("no workload matches", "--only", "nothing of this name")
	f("no such file", "--markdown", "NOTHING.md")
	if err := os.WriteFile("BENCHMARKS.md", []byte("# No markers"), 0o644); err != nil {
		t.Fatal(err)
	}
	f("there is no line <!-- bench suite: begin -->", "--markdown", "BENCHMARKS.md")
	var out bytes.Buffer
	if err := RunSuite(t.Context(), []string{"--help"}, nil, nil, &out, io.Discard); err != flag.ErrHelp || !strings.HasPrefix(out.String(), "Usage: teralog bench suite") {
		t.Fatalf("%q, %v", &out, err)
	}
}

func TestDefaultDocumentNeedsMarkers(t *testing.T) {
	t.Chdir(t.TempDir())
	for text, want := range map[string]string{"# No markers": "", beginTables + "\n" + endTables + "\n": "BENCHMARKS.md"} {
		if err := os.WriteFile("BENCHMARKS.md", []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		var s suite
		if s.fileNames(); s.markdown != want {
			t.Errorf("with %q, the tables go to %q, want %q", text, s.markdown, want)
		}
	}
}

// TestEqualWarmUp: a produce row's engine warms up by the bytes that its baseline does.
func TestEqualWarmUp(t *testing.T) {
	s := &suite{dir: t.TempDir(), quick: true}
	o, err := produceTrial(shape{1 << 10, 16 << 10, 1}).engine(t.Context(), s)
	if err != nil {
		t.Fatal(err)
	}
	baseline := baseline.Task{Bytes: s.scaled(400e6)}
	if want := fmt.Sprintf("--warm-up-records %d --records %d", baseline.WarmUp()>>10, baseline.Bytes>>10); !strings.Contains(o.Command, want) {
		t.Fatalf("%q lacks %q", o.Command, want)
	}
}

// TestSuiteBench runs one workload as a child and one that fails.
func TestSuiteBench(t *testing.T) {
	s := &suite{dir: t.TempDir(), quick: true}
	o, err := s.bench(t.Context(), "produce", "--size", "100", "--records", "1000", "--warm-up", "0s")
	if err != nil || o.Records != 1000 || o.Command != "teralog bench produce --size 100 --records 1000 --warm-up 0s --flush async" || o.Latency == nil {
		t.Fatalf("%+v, %v", o, err)
	}
	if _, err := s.bench(t.Context(), "produce", "--no-such-flag"); err == nil || !strings.Contains(err.Error(), "no-such-flag") {
		t.Fatal(err)
	}
	left, err := os.ReadDir(s.dir)
	if err != nil || len(left) > 0 {
		t.Fatalf("%v is left, %v", left, err)
	}
}

// TestRounds has sides that take 10 s each, whatever they were guessed to.
func TestRounds(t *testing.T) {
	var order strings.Builder
	var now time.Time
	named := func(name string, fails int) side {
		n := 0
		return func(context.Context, *suite) (*outcome, error) {
			order.WriteString(name)
			now = now.Add(10 * time.Second)
			if n++; n == fails {
				return nil, errors.New(name + " is broken")
			}
			return &outcome{}, nil
		}
	}
	f := func(have time.Duration, want string, ts ...trial) {
		t.Helper()
		order.Reset()
		s := &suite{dir: t.TempDir(), quick: true, most: 3, cold: true, now: func() time.Time { return now }}
		for _, x := range s.rounds(t.Context(), ts, now.Add(have), loadgen.NewDisplay(io.Discard, true)) {
			fmt.Fprintf(&order, " %d/%d", len(x.baselines), len(x.engines))
			if x.err != nil {
				fmt.Fprintf(&order, " (%v)", x.err)
			}
		}
		if order.String() != want {
			t.Fatalf("%q, want %q", &order, want)
		}
	}
	a, b := trial{baseline: named("a", 0), engine: named("A", 0), takes: time.Hour}, trial{engine: named("B", 0)}

	f(time.Hour, "aABaABaAB 3/3 0/3", a, b)
	f(0, "aAB 1/1 0/1", a, b) // late, but each is run once
	f(69*time.Second, "aABBB 1/1 0/3", a, b)
	f(70*time.Second, "aABaAB 2/2 0/2", a, b)
	late := named("c", 3)
	f(time.Hour, "CcCcCc 2/2 (baseline: c is broken)", trial{engine: named("C", 0), baselineFor: func(*outcome) side { return late }})
	f(time.Hour, "CBBB 0/1 0/3", trial{engine: named("C", 0), pairs: 1}, b)
	f(time.Hour, "cCBcCBB 1/1 (C is broken) 0/3", trial{baseline: named("c", 0), engine: named("C", 2)}, b)
	f(time.Hour, "cCBcBB 1/1 (baseline: c is broken) 0/3", trial{baseline: named("c", 2), engine: named("C", 0)}, b)
}

// TestNoSpace: a trial that the disk has no room for is not begun, and the others are.
func TestNoSpace(t *testing.T) {
	runs := 0
	engine := func(context.Context, *suite) (*outcome, error) { runs++; return &outcome{}, nil }
	s := &suite{dir: t.TempDir(), quick: true, most: 1, cold: true, now: time.Now}
	all := s.rounds(t.Context(), []trial{{engine: engine, stores: 1 << 62}, {engine: engine, caches: 1 << 62}, {engine: engine}}, time.Time{}, loadgen.NewDisplay(io.Discard, true))
	for i, x := range all[:2] {
		if x.err == nil || !strings.Contains(x.err.Error(), "free some space") {
			t.Errorf("trial %d: %v", i, x.err)
		}
	}
	if runs != 1 || all[2].err != nil {
		t.Errorf("%d runs, the last: %v", runs, all[2].err)
	}
}

// TestRoundsInDoubt: where time is short it goes to trials whose pairs lie on both sides of
// a floor, whichever side their median is on.
func TestRoundsInDoubt(t *testing.T) {
	var order strings.Builder
	var now time.Time
	giving := func(name string, pairs int, values ...float64) trial {
		n := -1
		return trial{pairs: pairs, figures: []figureOf{brokerCPU(2, 1), throughput(5, 9)}, engine: func(context.Context, *suite) (*outcome, error) {
			order.WriteString(name)
			now, n = now.Add(10*time.Second), n+1
			return &outcome{MBPerSecond: values[n%len(values)]}, nil
		}}
	}
	f := func(have time.Duration, want string, ts ...trial) {
		t.Helper()
		order.Reset()
		(&suite{dir: t.TempDir(), quick: true, most: 5, cold: true, now: func() time.Time { return now }}).rounds(t.Context(), ts, now.Add(have), loadgen.NewDisplay(io.Discard, true))
		if order.String() != want {
			t.Fatalf("%q, want %q", &order, want)
		}
	}

	f(80*time.Second, "ABABABA", giving("A", 0, 6), giving("B", 0, 4))
	f(80*time.Second, "ABABBBB", giving("A", 0, 6), giving("B", 0, 4, 6, 6))
	f(80*time.Second, "ABABBBB", giving("A", 0, 4), giving("B", 0, 6, 4, 4))
	f(80*time.Second, "ABABABA", giving("A", 0, 5, 9), giving("B", 0, 1, 4)) // a floor that is reached is met
	f(60*time.Second, "ABABA", giving("A", 0, 4, 6), giving("B", 0, 6))      // who has no second pair yet gets it
	f(time.Hour, "ABABABABAB", giving("A", 0, 6), giving("B", 0, 4, 6))
	f(time.Hour, "ABABABBB", giving("A", 3, 6), giving("B", 3, 4, 6))
}

func TestLeft(t *testing.T) {
	all := []series{{trial: trial{takes: 10}, engines: make([]*outcome, 2)}, {trial: trial{takes: 100}}}
	for have, want := range map[time.Duration]time.Duration{-1: 100, 200: 200, 1000: 310} {
		if got := (&suite{most: 3}).left(all, have); got != want {
			t.Errorf("with %v: %v left, want %v", have, got, want)
		}
	}
}
