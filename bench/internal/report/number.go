package report

import "fmt"

// RoundLatency writes microseconds that are round.
func RoundLatency(us float64) string {
	switch {
	case us < 1000:
		return Significant(us) + " µs"
	case us < 1e6:
		return Significant(us/1e3) + " ms"
	}
	return Significant(us/1e6) + " s"
}

// Significant writes a figure with at most three digits that count, and none after
// them.
func Significant(v float64) string {
	if v >= 100 {
		return fmt.Sprintf("%.0f", v)
	}
	return fmt.Sprintf("%.3g", v)
}
