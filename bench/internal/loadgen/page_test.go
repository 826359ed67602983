package loadgen

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/teralog/teralog/bench/internal/report"
	"github.com/teralog/teralog/bench/internal/report/reporttest"
)

// sampleResult is a run in which everything was measured.
func sampleResult() *Result {
	f := func(v float64) *float64 { return &v }
	rate, resident, reason, first := int64(1_000_000), int64(29e6), "it had no time", `broken <pipe> & "more"`
	return &Result{
		Workload: "produce", Command: `teralog bench produce --topic '<script>alert(1)</script>'`, Started: "2026-01-02T03:04:05Z", Commit: "0123456789ab",
		Asked:     Asked{RecordBytes: 100, Partitions: 12, Producers: 1, Acks: "all", Flush: "async", Codec: "none", BatchBytes: 64 << 10, WindowBytes: 640_000},
		AskedRate: &rate, RecordsPerSecond: 999_999.5, MBPerSecond: 99.99, Records: 2_999_998, Bytes: 299_999_800, Seconds: 3, Errors: 7, FirstError: &first,
		Latency:        &Latency{Samples: 1000, Mean: 800, P50: 700, P95: 1500, P99: 2500, P999: 31_000, P9999: 420_000, Max: 1_300_000},
		AckLatency:     &Latency{Samples: 1000, Mean: 80, P50: 71, P95: 72, P99: 73, P999: 74, P9999: 75, Max: 76},
		BrokerCPUPerGB: f(0.777), BrokerCPUPerMillion: f(0.0777), BrokerCores: f(0.5), BrokerAllocsPerBatch: f(1.25), BrokerGCShare: f(0.0123), BrokerResidentBytes: &resident,
		ClientCPUPerGB: 0.888, ClientCPUPerMillion: 0.0888, ClientCores: 0.6, ClientGCShare: 0.02,
		GeneratorBound: true, GeneratorReason: &reason, Interrupted: true, TailRecords: 10, TailMissing: 3,
		Intervals: []Interval{
			{At: 1, Seconds: 1, Records: 1_000_000, Bytes: 100e6, BrokerCPU: 0.5, ClientCPU: 0.7, P50: 700, P99: 2400, Max: 30_000},
			{At: 2, Seconds: 1, Records: 0, Bytes: 0, BrokerCPU: 0, ClientCPU: 0},
			{At: 3.2, Seconds: 1.2, Records: 1_999_998, Bytes: 199_999_800, BrokerCPU: 0.4, ClientCPU: 0.5, P50: 800, P99: 2600, Max: 1_300_000},
		},
	}
}

// TestWritePage writes pages of runs in which less and less was measured.
func TestWritePage(t *testing.T) {
	f := func(change func(*Result), drawings int, texts ...string) {
		t.Helper()
		r := sampleResult()
		change(r)
		var b strings.Builder
		if err := writePage(&b, r); err != nil {
			t.Fatal(err)
		}
		page := b.String()
		n := reporttest.Elements(t, page)
		if n["html"] != 1 || n["svg"] != drawings || n["script"] != 0 || n["link"] != 0 || n["img"] != 0 {
			t.Fatalf("%v, want %d drawings", n, drawings)
		}
		if strings.Contains(page, "ZgotmplZ") || strings.Contains(page, "NaN") || strings.Contains(page, "%!") || strings.Contains(page, "Inf") {
			t.Fatalf("something was not written:\n%s", page)
		}
		for _, want := range texts {
			if !strings.Contains(page, want) {
				t.Fatalf("nothing says %q in:\n%s", want, page)
			}
		}
	}

	f(func(*Result) {}, 4, "teralog bench produce", "&lt;script&gt;", "0123456789ab", "2026-01-02T03:04:05Z", "100.0 MB/s", "999,999 records/s", "P99.9 31.00 ms",
		"0.777 s/GB", "0.888 s/GB", "it had no time", "broken &lt;pipe&gt; &amp;", "was interrupted", "slowest 1.30 s", "1.25", "1.23 %", "29.0 MB", "10, 3 missing", "1,999,998", "420.00 ms")
	f(func(r *Result) { r.Latency, r.AckLatency = nil, nil }, 3)
	f(func(r *Result) {
		for i := range r.Intervals {
			r.Intervals[i].P50, r.Intervals[i].P99, r.Intervals[i].Max = 0, 0, 0
		}
	}, 3)
	f(func(r *Result) { r.Intervals[0].BrokerMemory = 23e6 }, 5, "Broker memory over time", "20 MB")
	f(func(r *Result) { r.Intervals = r.Intervals[:1] }, 1)
	f(func(r *Result) {
		*r = Result{Workload: "consume", Asked: r.Asked, Intervals: r.Intervals[1:2]}
	}, 0, "teralog bench consume")
	f(func(r *Result) { r.Latency.P50, r.Latency.P9999 = 5, 5 }, 4)
	f(func(r *Result) { r.Bytes, r.Records, r.BrokerCPUPerGB = 0, 0, nil }, 4)
}

// TestValuesFit: the figure of a point stands within the drawing, wherever the point is.
func TestValuesFit(t *testing.T) {
	value := regexp.MustCompile(`<text class="value"[^>]* y="([^"]+)"`)
	for worst := 100.0; worst < 1e7; worst *= math.Sqrt(math.Sqrt(9.99)) {
		l := Latency{P50: 10, P95: 20, P99: 30, P999: 40, P9999: worst}
		found := value.FindAllStringSubmatch(string(l.draw()), -1)
		if len(found) != 5 {
			t.Fatalf("%d figures in %s", len(found), l.draw())
		}
		for _, m := range found {
			if y, err := strconv.ParseFloat(m[1], 64); err != nil || y < report.TextHeight {
				t.Fatalf("up to %v µs: a figure at %s", worst, m[1])
			}
		}
	}
}

func TestPoints(t *testing.T) {
	f := func(want int, seconds ...float64) {
		t.Helper()
		var r Result
		for _, s := range seconds {
			r.Intervals = append(r.Intervals, Interval{Seconds: s})
		}
		if got := r.points(func(i *Interval) float64 { return i.Seconds }); len(got) != want || got[want-1].Y != seconds[want-1] {
			t.Fatalf("of %v: %v", seconds, got)
		}
	}
	f(3, 1, 1, 0.2)
	f(2, 1, 1, 0.002)
	f(1, 0.002) // all there is
}

func TestShort(t *testing.T) {
	f := func(v float64, want, want3 string) {
		t.Helper()
		if got, got3 := Short(v), report.Significant(v); got != want || got3 != want3 {
			t.Fatalf("%v reads %q and %q, want %q and %q", v, got, got3, want, want3)
		}
	}
	f(0, "0", "0")
	f(0.00123, "0.00123", "0.00123")
	f(0.999, "1.00", "0.999")
	f(1.5, "1.50", "1.5")
	f(12.34, "12.3", "12.3")
	f(1234.5, "1234", "1234")
}
