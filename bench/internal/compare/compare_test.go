package compare

import (
	"fmt"
	"testing"
)

func TestJudge(t *testing.T) {
	f := func(b []float64, higherIsBetter bool, want Verdict) {
		t.Helper()
		if got := judge([]float64{12, 10, 11}, b, higherIsBetter); got != want {
			t.Errorf("%v is %s, want %s", b, got, want)
		}
	}

	f([]float64{13, 14, 15}, true, Better)
	f([]float64{13, 14, 15}, false, Worse)
	f([]float64{7, 8, 9}, false, Better)
	f([]float64{12, 90, 99}, true, Unchanged) // the ranges touch
	f([]float64{90, 99}, true, TooFew)
}

func TestFiguresPairByNameAndUnit(t *testing.T) {
	parse := func(text string) *Results {
		r, err := Parse([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	a := parse(`{"figures":[{"name":"x","unit":"s","value":1},{"name":"y","unit":"s","value":2}]} {"figures":[{"name":"x","unit":"s","value":3}]}`)
	b := parse(`{"figures":[{"name":"y","unit":"ms","value":4},{"name":"x","unit":"s","value":5},{"name":"unmeasured"}]}`)
	if got, want := fmt.Sprint(Changes(a, b)), "[{x s [1 3] [5] too few samples} {y s [2] [] only in A} {y ms [] [4] only in B}]"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
}
