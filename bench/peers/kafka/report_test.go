package main

import (
	"strings"
	"testing"
)

func TestSteady(t *testing.T) {
	f := func(want bool, costs ...float64) {
		t.Helper()
		if steady(costs) != want {
			t.Errorf("steady(%v) = %v", costs, !want)
		}
	}

	f(false, 5, 5)
	f(false, 9, 5, 5)
	f(false, 9, 5, 6, 4) // a slow run in between is noise
	f(true, 9, 5, 4.9, 6)
}

func TestMarkdown(t *testing.T) {
	var r report
	for _, v := range []float64{300, 100, 200} {
		r.add("rate", "a", v)
	}
	r.add("memory", "b", 7)
	if got, want := r.markdown(), "| Figure | a | b |\n|---|---:|---:|\n| rate | 200 [100..300] | |\n| memory | | 7.00 |\n"; !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
