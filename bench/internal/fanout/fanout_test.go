package fanout

import (
	"context"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/teralog/teralog/mem"
)

func TestMergedQuantilesAreThoseOfAllSamples(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 1))
	var all mem.Hist
	var sum Report
	for _, worker := range []struct{ samples, scale int64 }{{5000, 1e6}, {0, 1}, {1, 5e6}, {100, 1e9}} {
		var h mem.Hist
		for range worker.samples {
			h.Record(worker.scale + rnd.Int64N(worker.scale))
		}
		all.Merge(&h)
		sum.merge(Report{Latency: LatenciesOf(&h)})
	}
	for _, q := range []float64{0, 0.5, 0.9, 0.99, 0.999, 1} {
		if got, want := int64(sum.Latency.Quantile(q)), all.Quantile(q); got != want {
			t.Errorf("quantile %v is %d, want %d", q, got, want)
		}
	}
}

func TestEndOfInputStopsTheLoad(t *testing.T) {
	in, orders := io.Pipe()
	go io.WriteString(orders, "{}\n")
	var out strings.Builder
	err := Serve(t.Context(), in, &out, func(ctx context.Context, _ Order) (Report, error) {
		orders.Close()
		<-ctx.Done()
		return Report{}, ctx.Err()
	})
	if err != nil || !strings.Contains(out.String(), "canceled") {
		t.Errorf("%v: %s", err, &out)
	}
}

func TestOtherProgramsAreNamed(t *testing.T) {
	for _, command := range [][]string{{"no-such-program"}, {"true"}, {"echo", "welcome"}} {
		if _, err := Start(t.Context(), command, nil, io.Discard); err == nil || !strings.Contains(err.Error(), command[0]) {
			t.Errorf("%v: %v", command, err)
		}
	}
}
