package console

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

func TestSlotsBoundRunningAndWaitingRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := NewSlots(2, "searches"), time.Now()
		results := make(chan error, 2*maxDataRequests)
		want := func(admitted, refused int, after time.Duration) {
			t.Helper()
			for range admitted + refused {
				err := <-results
				if err == nil {
					admitted--
					continue
				}
				w := httptest.NewRecorder()
				if writeError(w, err); w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") != "1" {
					t.Fatalf("%d %v", w.Code, w.Header())
				}
			}
			if admitted != 0 || time.Since(began) != after {
				t.Fatalf("%d more should have been admitted; %v have passed", admitted, time.Since(began))
			}
		}
		for range 2 + maxDataRequests + 1 {
			go func() { results <- s.Acquire(t.Context()) }()
			synctest.Wait()
		}
		want(2, 1, 0)
		s.Release()
		want(1, 0, 0)
		want(0, maxDataRequests-1, maxSlotWait)
	})
}
