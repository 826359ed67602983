package work

import "sync/atomic"

// Countdown returns a function whose n-th call runs done. Any goroutine may call it.
func Countdown(n int, done func()) func() {
	var calls atomic.Int64
	return func() {
		if calls.Add(1) == int64(n) {
			done()
		}
	}
}
