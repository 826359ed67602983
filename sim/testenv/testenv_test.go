package testenv

import (
	"sync"
	"testing"
	"time"
)

// TestDueTimers ends the process nine times in ten, under the race detector, if the
// bubble has two processors.
func TestDueTimers(t *testing.T) {
	Bubble(t, func(*testing.T) {
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() {
				for range 20000 {
					<-time.After(0)
				}
			})
		}
		all.Wait()
	})
}
