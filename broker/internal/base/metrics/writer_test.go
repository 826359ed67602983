package metrics

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/mem"
)

func TestWriter(t *testing.T) {
	var out strings.Builder
	w := NewWriter(&out)
	w.Gauge("unknown", "a\\b\n\"c\"", math.NaN())
	w.Family("n", Counter, "h", "a", "b")
	w.Sample(1<<40, "x\"\\\n\xff", "y")
	w.Sample(0.25)
	w.Flush()
	const want = `# HELP unknown a\\b\n"c"
# TYPE unknown gauge
# HELP n h
# TYPE n counter
n{a="x\"\\\n�",b="y"} 1099511627776
n 0.25
`
	if out.String() != want {
		t.Fatal(out.String())
	}
}

// buckets returns the lines of a histogram's buckets.
func buckets(name, labels string, counts ...int) (text string) {
	bounds := strings.Fields("5e-06 1e-05 2.5e-05 5e-05 0.0001 0.00025 0.0005 0.001 0.0025 0.005 0.01 0.025 0.05 0.1 0.25 0.5 1 2.5 5 10 25 +Inf")
	for i, n := range counts {
		text += fmt.Sprintf("%s_bucket{%sle=%q} %d\n", name, labels, bounds[i], n)
	}
	return text
}

func TestHistogram(t *testing.T) {
	var l mem.Latency
	l.Record(7 * time.Microsecond)
	l.Record(20 * time.Second)
	l.Record(time.Hour)
	var out strings.Builder
	w := NewWriter(&out)
	w.Family("h", Histogram, "H.", "dir")
	w.Histogram(&l, "d")
	w.Flush()
	want := "# HELP h H.\n# TYPE h histogram\n" + buckets("h", `dir="d",`, 0, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 2, 3) +
		"h_sum{dir=\"d\"} 3620.000007\nh_count{dir=\"d\"} 3\n"
	if out.String() != want {
		t.Fatal(out.String())
	}
}
