package backlog

import (
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestTombstonesWaitForASilentCoordinator(t *testing.T) {
	st := status{named: []wire.Offset{7}, groups: []groupStatus{{named: true}, {named: true}, {err: errNoResponse}}}
	if got := st.needed(0); got != 7 {
		t.Fatalf("with the responses of the named groups: got %d, want 7", got)
	}
	st.groups[1].err = errNoResponse
	if got := st.needed(0); got != 0 {
		t.Fatalf("with one missing: got %d, want 0", got)
	}
}

// A resting watcher takes only the samples that nextChange asks for.
func TestRateOfGrowthReturnsToZero(t *testing.T) {
	var g growth
	var rates []float64
	add := func(at time.Duration, bytes int64) {
		g.add(sample{at, 1, []dirStatus{{bytes: bytes, backlog: bytes}}})
		rates = append(rates, g.last.dirs[0].rate)
	}
	add(0, 0)
	if _, due := g.nextChange(); due {
		t.Error("a topic that has not grown wants another sample")
	}
	add(time.Second, 100)
	for at, due := g.nextChange(); due && len(rates) < 10; at, due = g.nextChange() {
		add(at, 100)
	}
	if want := []float64{0, 0, 10, 0}; !slices.Equal(rates, want) {
		t.Errorf("got the rates %v, want %v", rates, want)
	}
}
