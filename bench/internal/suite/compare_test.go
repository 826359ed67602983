//go:build linux

package suite

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/scored"
)

// TestCompare uses the reports' own types, so it fails if a key changes on one side.
func TestCompare(t *testing.T) {
	f := func(a, b, want string) {
		t.Helper()
		var args []string
		for _, text := range []string{a, b} {
			args = append(args, filepath.Join(t.TempDir(), "result.json"))
			if err := os.WriteFile(args[len(args)-1], []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		var out strings.Builder
		err := RunCompare(t.Context(), args, nil, nil, &out, io.Discard)
		if got := fmt.Sprint(strings.Fields(out.String()), err); !strings.Contains(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
	encode := func(v any) string {
		var b strings.Builder
		loadgen.WriteJSON(&b, v)
		return b.String()
	}
	thrice := func(from float64, report func(v float64) any) string {
		return encode(report(from)) + encode(report(from+1)) + encode(report(from+2))
	}
	rate := func(v float64) any { return loadgen.Result{Workload: "produce", RecordsPerSecond: v} }
	for i, report := range []func(float64) any{
		rate,
		func(v float64) any { return suiteReport{Rows: []Row{{Higher: true, Pairs: []Pair{{Engine: v}}}}} },
		func(v float64) any { return limitsReport{Limits: []baselineRow{{Unit: "MB/s", Rounds: []float64{v}}}} },
		func(v float64) any {
			return map[string]any{"figures": []scored.Score{scored.AtLeast("x", v, 100, "", "")}}
		},

		func(v float64) any { return loadgen.Result{Workload: "produce", BrokerCPUPerGB: &v} },
		func(v float64) any { return loadgen.Result{Workload: "e2e", Latency: &loadgen.Latency{P99: v}} },
		func(v float64) any { return loadgen.Result{Workload: "idle", Idle: &loadgen.Idle{BytesEach: v}} },
		func(v float64) any {
			return map[string]any{"figures": []scored.Score{scored.AtMost("x", v, 100, "", "")}}
		},
	} {
		f(thrice(99, report), thrice(109, report), "100 (99.0 to 101) 110 (109 to 111) +10.0 % "+[]string{"better", "worse"}[i/4])
		f(thrice(99, report), thrice(101, report), "[0 better, 0 worse")
		f(thrice(99, report), encode(report(200)), "+100.0 % too few samples")
	}

	a := thrice(99, rate)
	second := loadgen.Interval{Seconds: 1, Records: 50}
	f(a, encode(loadgen.Result{Workload: "produce", Intervals: []loadgen.Interval{second, second, second, {Seconds: 0.01, Records: 9}}}), "-50.0 % worse")
	f(a, encode([]any{rate(1), rate(2), rate(3)}), "-98.0 % worse")
	f(a, "\uFEFF"+strings.ReplaceAll(a, "\n", "\r\n"), "2 within the spread")
	f(a, encode(loadgen.Result{Workload: "\x1b[2J"}), `\x1b[2J: rate records/s - 0 - only in B`)
	f(a, encode(loadgen.Result{Workload: "produce", Machine: loadgen.Machine{Cores: 9}}), "different machines")
	other := encode(loadgen.Result{Workload: "produce", Asked: loadgen.Asked{Partitions: 9}})
	f(a, other, "different loads")
	f(a, a+other, "report 4: its load differs")
	f(a, encode(loadgen.Result{Workload: "produce", Errors: 1}), "the run failed")
	f(a, "", "no results")
	f(a, "{}", "no results")
	f(a, a[:len(a)-9], "unexpected EOF")
	f(a, "\nproduce 5 MB/s", "from line 2 on")
	f(a, `{"rows": 1}`, "unexpected number")
}
