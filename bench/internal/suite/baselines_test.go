//go:build linux

package suite

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/teralog/teralog/bench/internal/baseline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/sim/testenv"
)

func TestSpreadOf(t *testing.T) {
	f := func(values []float64, want loadgen.Spread) {
		t.Helper()
		given := fmt.Sprint(values)
		if got := loadgen.SpreadOf(values); got != want || fmt.Sprint(values) != given {
			t.Fatalf("spreadOf(%s) = %v, want %v; values are now %v", given, got, want, values)
		}
	}

	f(nil, loadgen.Spread{})
	f([]float64{7}, loadgen.Spread{Median: 7, Min: 7, Max: 7})
	f([]float64{9, 1}, loadgen.Spread{Median: 5, Min: 1, Max: 9})
	f([]float64{3, 1, 2}, loadgen.Spread{Median: 2, Min: 1, Max: 3})
	f([]float64{4, 3, 1, 20}, loadgen.Spread{Median: 3.5, Min: 1, Max: 20})
}

// TestProbeRefuses wants a task that it knows.
func TestProbeRefuses(t *testing.T) {
	f := func(args ...string) {
		t.Helper()
		var out bytes.Buffer
		err := RunProbe(t.Context(), args, nil, nil, &out, io.Discard)
		if exitcode.Of(err) != exitcode.Usage || out.Len() > 0 {
			t.Fatalf("%q: %v, %q", args, err, &out)
		}
	}

	f()
	f("{")
	f(`{"side":"none"}`)
	f("{}", "{}")
}

// TestLimits runs every baseline once with a little of its work, and looks at the
// report.
func TestLimits(t *testing.T) {
	testenv.Medium(t)
	dir := t.TempDir()
	seen := map[string]bool{}
	var report limitsReport
	for _, c := range baselines() {
		r, err := c.measure(t.Context(), dir, 0.005)
		if err != nil {
			t.Fatalf("%s, %s: %v", c.group, c.name, err)
		}
		for _, row := range c.rows([]baseline.Round{r, r}) {
			if row.Median <= 0 || row.Median != row.Min || len(row.Rounds) != 2 {
				t.Fatalf("%s, %s: %+v of %+v", c.group, row.Name, row, r)
			}
			if seen[c.group+row.Name] {
				t.Fatalf("%s, %s is there twice", c.group, row.Name)
			}
			seen[c.group+row.Name] = true
			report.Limits = append(report.Limits, row)
		}
	}
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Fatalf("left are %v, %v", files, err)
	}
	var b bytes.Buffer
	if err := report.table(&b); err != nil || strings.Count(b.String(), "\n") < len(seen) {
		t.Fatalf("%v\n%s", err, &b)
	}
}

func TestLimitsCommand(t *testing.T) {
	f := func(args ...string) (string, error) {
		t.Helper()
		var out bytes.Buffer
		err := RunLimits(t.Context(), args, nil, nil, &out, io.Discard)
		return out.String(), err
	}

	out, err := f("--only", "HAND-off", "--quick", "-o", "json", "--dir", t.TempDir())
	var r limitsReport
	if err != nil || json.Unmarshal([]byte(out), &r) != nil || len(r.Limits) != 1 || r.Rounds != 1 || !r.Quick || r.Limits[0].Median <= 0 || r.Machine.Kernel == "" {
		t.Fatalf("%v\n%s", err, out)
	}
	if out, err := f("--help"); err != flag.ErrHelp || !strings.Contains(out, "teralog bench limits --only") {
		t.Fatalf("--help: %v, %s", err, out)
	}
	bad := func(args ...string) {
		t.Helper()
		if out, err := f(args...); exitcode.Of(err) != exitcode.Usage || out != "" {
			t.Fatalf("%q: %v, %s", args, err, out)
		}
	}
	bad("--only", "nothing of that name")
	bad("--only", "(")
	bad("--rounds", "0")
	bad("-o", "csv")
	bad("more")
	if _, err := f("--dir", filepath.Join(t.TempDir(), "nowhere")); err == nil {
		t.Fatal("a directory that is not there is taken")
	}
}

func TestMachine(t *testing.T) {
	m := loadgen.MachineOf(t.TempDir())
	if m.Cores < 1 || m.MemoryBytes < 1<<20 || !strings.HasPrefix(m.Kernel, "Linux ") || !strings.HasPrefix(m.Go, "go") || m.FileSystem == "unknown" {
		t.Fatalf("%+v", m)
	}
	if got := loadgen.FileSystem("/proc/self"); got != "proc on proc" {
		t.Fatalf("/proc/self is on %q", got)
	}
}
