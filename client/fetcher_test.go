package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

// TestFetchingContext: each request has all of its time, however the one before ended,
// and a context is made only after one was given up.
func TestFetchingContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var g fetching
		f := func(takes time.Duration, reused bool, want error) {
			t.Helper()
			last := g.ctx
			g.begin(t.Context(), time.Minute)
			time.Sleep(takes)
			if got := context.Cause(g.ctx); got != want || reused != (g.ctx == last) {
				t.Fatalf("ended by %v, want %v; the same context: %v", got, want, g.ctx == last)
			}
			g.end()
			time.Sleep(time.Hour)
		}

		f(59*time.Second, false, nil)
		f(59*time.Second, true, nil)
		f(61*time.Second, true, context.DeadlineExceeded)
		f(59*time.Second, false, nil)
		g.cancel(nil)
		f(61*time.Second, false, context.DeadlineExceeded)
	})
}
