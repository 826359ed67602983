package report

import (
	"fmt"
	"html/template"
	"math"
	"strings"
	"testing"

	"github.com/teralog/teralog/bench/internal/report/reporttest"
)

func TestLinear(t *testing.T) {
	f := func(high, top float64, ticks string) {
		t.Helper()
		a := Linear(high, Significant)
		var labels []string
		for _, k := range a.Ticks {
			labels = append(labels, k.Label)
		}
		if got := strings.Join(labels, " "); got != ticks || math.Abs(a.High-top) > 1e-9*top {
			t.Fatalf("linear(%v) goes to %v with %q; want %v with %q", high, a.High, got, top, ticks)
		}
		if a.Place(0) != 0 || a.Place(a.High) != 1 || a.Place(2*a.High) != 1 || a.Place(-1) != 0 {
			t.Fatalf("linear(%v) places its ends at %v and %v", high, a.Place(0), a.Place(a.High))
		}
	}

	f(1, 1.5, "0 0.5 1 1.5")
	f(0.95, 1, "0 0.2 0.4 0.6 0.8 1")
	f(440, 500, "0 100 200 300 400 500")
	f(4, 5, "0 1 2 3 4 5")
	f(9, 10, "0 2 4 6 8 10")
	f(24, 30, "0 10 20 30")
	f(1990, 2500, "0 500 1000 1500 2000 2500")
	f(0, 1, "0 0.2 0.4 0.6 0.8 1") // nothing happened
}

func TestLogarithmic(t *testing.T) {
	f := func(low, high, bottom, top float64, ticks string) {
		t.Helper()
		a := Logarithmic(low, high, RoundLatency)
		var labels []string
		for _, k := range a.Ticks {
			labels = append(labels, k.Label)
		}
		if got := strings.Join(labels, ", "); got != ticks || a.Low != bottom || a.High != top {
			t.Fatalf("logarithmic(%v, %v) goes from %v to %v with %q", low, high, a.Low, a.High, got)
		}
	}

	f(700, 800e3, 100, 1e6, "100 µs, 1 ms, 10 ms, 100 ms, 1 s")
	f(20, 300, 10, 1000, "10 µs, 20 µs, 50 µs, 100 µs, 200 µs, 500 µs, 1 ms")
	f(50, 50, 10, 100, "10 µs, 20 µs, 50 µs, 100 µs")
	f(100, 100, 100, 1000, "100 µs, 200 µs, 500 µs, 1 ms") // an axis has some length
	f(1, 1000, 1, 1000, "1 µs, 10 µs, 100 µs, 1 ms")

	a := Axis{Low: 0.5, High: 0.0001, Log: true} // the greater value first
	if a.Place(0.5) != 0 || a.Place(0.0001) != 1 || a.Place(0.9) != 0 {
		t.Fatalf("ends at %v, %v, and beyond at %v", a.Place(0.5), a.Place(0.0001), a.Place(0.9))
	}
	if at := a.Place(0.01); at < 0.45 || at > 0.47 {
		t.Fatalf("99 %% at %v", at)
	}
}

// TestChart draws and looks for what must be there.
func TestChart(t *testing.T) {
	f := func(lines []Line, elements map[string]int, texts ...string) {
		t.Helper()
		c := Chart{Name: `a "chart" <of> things`, X: Linear(3, Significant), Y: Linear(7, Significant), Lines: lines,
			FormatY: func(v float64) string { return fmt.Sprintf("%v <units>", v) }, FormatX: Significant}
		text := string(c.Draw())
		got := reporttest.Elements(t, "<div>"+text+"</div>")
		for name, n := range elements {
			if got[name] != n {
				t.Fatalf("%d of %s, want %d in:\n%s", got[name], name, n, text)
			}
		}
		for _, want := range texts {
			if !strings.Contains(text, template.HTMLEscapeString(want)) {
				t.Fatalf("nothing says %q in:\n%s", want, text)
			}
		}
	}
	ps := []Point{{0, 1}, {1, 7}, {3, 2}}

	f([]Line{{Points: ps}}, map[string]int{"svg": 1, "polyline": 1, "circle": 3, "i": 0}, `a "chart" <of> things`, "1: 7 <units>")
	f([]Line{{Name: "one", Points: ps}, {Name: "<two>", Points: ps[:1]}}, map[string]int{"polyline": 2, "circle": 4, "i": 2}, "<two>", "one 3: 2 <units>")
	f([]Line{{Name: "none"}}, map[string]int{"polyline": 0, "circle": 0})
	f([]Line{{Points: ps, Dots: true}}, map[string]int{"circle": 3, "title": 3}, ">7 <units><"[1:10])
}
