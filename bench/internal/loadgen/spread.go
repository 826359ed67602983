package loadgen

import "slices"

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
