package repl

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestHandOverPauses(t *testing.T) {
	var h handOvers
	f := func(from, to int, want ...int) {
		t.Helper()
		var got []int
		for second := from; second < to; second++ {
			if h.allow(wire.Epoch(second), time.Duration(second)*time.Second) {
				got = append(got, second)
			}
		}
		if !slices.Equal(got, want) {
			t.Fatalf("handovers at %v, want %v", got, want)
		}
	}

	f(0, 500, 0, 10, 30, 70, 150, 310, 470)
	f(1000, 1020, 1000, 1010) // a later fault starts again

	for second := 2000; second < 2400; second++ { // no controller ends the leader epoch
		h.allow(2000, time.Duration(second)*time.Second)
	}
	f(2400, 2401, 2400)
}
