package fanout

import (
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/teralog/teralog/mem"
)

// A Report is the result of one order, for one worker or several.
type Report struct {
	Records, Bytes int64
	Seconds        float64 // of the slowest worker
	CPUSeconds     float64
	GeneratorBound int // workers that could not keep the brokers busy
	Latency        Latencies
	Error          string
}

func (r *Report) merge(o Report) {
	r.Records += o.Records
	r.Bytes += o.Bytes
	r.Seconds = max(r.Seconds, o.Seconds)
	r.CPUSeconds += o.CPUSeconds
	r.GeneratorBound += o.GeneratorBound
	if r.Latency == nil {
		r.Latency = Latencies{}
	}
	for d, n := range o.Latency {
		r.Latency[d] += n
	}
}

// Latencies counts samples by value. Unlike quantiles, these can be added up.
type Latencies map[time.Duration]int

// LatenciesOf returns the buckets of h, which holds nanoseconds and no longer changes.
func LatenciesOf(h *mem.Hist) Latencies {
	l, total := Latencies{}, int(h.Count())
	at := func(rank int) int64 { return h.Quantile((float64(rank) + 0.5) / float64(total)) }
	for rank := 0; rank < total; {
		value := at(rank)
		n := sort.Search(total-rank, func(i int) bool { return at(rank+i) > value })
		l[time.Duration(value)] = n
		rank += n
	}
	return l
}

// Quantile returns the least value that the share q of the samples does not exceed, or 0.
func (l Latencies) Quantile(q float64) time.Duration {
	total, seen := 0, 0
	for _, n := range l {
		total += n
	}
	for _, d := range slices.Sorted(maps.Keys(l)) {
		if seen += l[d]; float64(seen) >= q*float64(total) {
			return d
		}
	}
	return 0
}
