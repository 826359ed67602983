package task

import "time"

// Backoff returns the pause that follows last: twice as long, within the bounds. Before the
// first pause last is 0.
func Backoff(last, shortest, longest time.Duration) time.Duration {
	return min(max(2*last, shortest), longest)
}
