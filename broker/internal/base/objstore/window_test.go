package objstore

import (
	"context"
	"net/http"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// download has 128 workers on each of nine brokers make requests, and returns how long that took.
func download(t *testing.T, each int, serve func() error) time.Duration {
	began := time.Now()
	var workers sync.WaitGroup
	for range 9 {
		send := new(window).pace(t.Context(), func() (*http.Response, error) { return &http.Response{StatusCode: http.StatusOK}, serve() })
		for range 128 {
			workers.Go(func() {
				for range each {
					send()
				}
			})
		}
	}
	workers.Wait()
	return time.Since(began)
}

func TestWindowFitsASmallStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cost = 20 * time.Millisecond
		busy, longest := make(chan struct{}, 1), time.Duration(0)
		took := download(t, 5, func() error {
			began := time.Now()
			busy <- struct{}{}
			time.Sleep(cost)
			longest = max(longest, time.Since(began))
			<-busy
			return nil
		})
		if longest > 8*time.Second || took != 9*128*5*cost {
			t.Fatalf("the longest request took %v, and all %v", longest, took)
		}
	})
}

func TestWindowOpensForADistantOrAbsentStore(t *testing.T) {
	f := func(each int, latency time.Duration, result error, wantRounds time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			took := download(t, each, func() error {
				time.Sleep(latency)
				return result
			})
			if took > wantRounds*latency {
				t.Errorf("%d requests of %v took %v", each, latency, took)
			}
		})
	}
	f(10, 200*time.Millisecond, nil, 13)
	f(1, 15*time.Second, os.ErrDeadlineExceeded, 2)
}

func TestCancelledDownloadLeavesTheWindow(t *testing.T) {
	var w window
	for range firstWindow {
		w.enter()
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := w.pace(ctx, nil)(); err == nil || len(w.waiting) != 0 || w.open != firstWindow {
		t.Fatalf("error %v with %d waiting and %d open", err, len(w.waiting), w.open)
	}
}

func TestQuickFailuresDoNotOpenTheWindow(t *testing.T) {
	for status, want := range map[int]int{0: firstWindow, http.StatusServiceUnavailable: firstWindow / 2} {
		var w window
		for range 2 * firstWindow {
			w.enter()
		}
		w.observe(time.Unix(1, 0), time.Unix(1, 1), status)
		if w.limit != want || w.open != firstWindow {
			t.Errorf("status %d: %d are open, and the limit is %d", status, w.open, w.limit)
		}
	}
}
