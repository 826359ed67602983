package audit

import "time"

// runBriefly calls f, but does not wait for a hung disk.
func runBriefly(f func()) {
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f()
	}()
	select {
	case <-ended:
	case <-time.After(maxSyncWait):
	}
}
