package measure

import (
	"strings"
	"testing"
)

func TestMarkdown(t *testing.T) {
	var r Report
	for _, v := range []float64{300, 100, 200} {
		r.Add("rate", "a", v)
	}
	r.Add("memory", "b", 7)
	if got, want := r.Markdown(), "| Figure | a | b |\n|---|---:|---:|\n| rate | 200 [100..300] | |\n| memory | | 7.00 |\n"; !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestAddRatio(t *testing.T) {
	var r Report
	for _, baseline := range []float64{2, 3} {
		r.Add("cost", "a", 6)
		r.Add("cost", "b", baseline)
		r.AddRatio("ratio", "cost", "a", "b")
	}
	if got := r.Samples("ratio", "a"); len(got) != 2 || got[0] != 3 || got[1] != 2 {
		t.Errorf("got %v, want [3 2]", got)
	}
}
