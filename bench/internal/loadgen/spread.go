package loadgen

import "slices"

// A Spread is the middle and the ends of what several rounds measured.
type Spread struct {
	Median float64 `json:"median"`
	Min    float64 `json:"min"`
	Max    float64 `json:"max"`
}

// SpreadOf returns the spread of values, which it leaves as they are. The
// median of an even number is the mean of the middle two. Without values all
// is 0.
func SpreadOf(values []float64) Spread {
	v := slices.Sorted(slices.Values(values))
	n := len(v)
	if n == 0 {
		return Spread{}
	}
	return Spread{Median: (v[(n-1)/2] + v[n/2]) / 2, Min: v[0], Max: v[n-1]}
}

// A Round is what one run of a baseline measured.
type Round struct {
	MBPerSecond float64 `json:"mb_per_second"` // 10^6 bytes; 0 where it has no sense
	ServerCPU   float64 `json:"server_cpu_seconds_per_gb"`
	ClientCPU   float64 `json:"client_cpu_seconds_per_gb"` // CPU seconds per 10^9 bytes
	P50         float64 `json:"p50_us"`                    // µs; 0 where it has no sense
	P99         float64 `json:"p99_us"`
	P999        float64 `json:"p999_us"`
	Max         float64 `json:"max_us"`
}
