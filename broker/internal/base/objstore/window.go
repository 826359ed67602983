package objstore

import (
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	minWindow, firstWindow = 8, 32
	// A window grows while the store begins to respond within quickResponse, and is halved beyond slowResponse.
	quickResponse, slowResponse = time.Second, 3 * time.Second
)

// A window limits the downloads that await their first byte. Without it, a replay of many small
// objects queues so many in a small store that all its requests time out. The zero value is ready.
type window struct {
	mu       sync.Mutex
	limit    int
	open     int
	waiting  []chan struct{} // bounded by the callers' workers
	shrunk   time.Time
	answered time.Time
}

// enter returns a channel that is closed when the request may begin. leave must follow.
func (w *window) enter() chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.limit == 0 {
		w.limit = firstWindow
	}
	turn := make(chan struct{})
	w.waiting = append(w.waiting, turn)
	w.admit(w.limit)
	return turn
}

func (w *window) admit(limit int) {
	for ; w.open < limit && len(w.waiting) > 0; w.open++ {
		close(w.waiting[0])
		w.waiting = w.waiting[1:]
	}
}

// leave ends a request, or its wait.
func (w *window) leave(turn chan struct{}) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.Index(w.waiting, turn); i >= 0 {
		w.waiting = slices.Delete(w.waiting, i, i+1)
		return
	}
	w.open--
	w.admit(w.limit)
}

// observe adapts the limit to a request that has ended with an HTTP status, or with 0 for none.
func (w *window) observe(began, now time.Time, status int) {
	answered := status != 0
	throttled := status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable
	w.mu.Lock()
	defer w.mu.Unlock()
	if answered {
		w.answered = now
	}
	switch took := now.Sub(began); {
	case took > slowResponse && w.answered.Before(began): // the store is down, and the others need not learn that a few at a time
		w.admit(w.open + len(w.waiting))
	case (throttled || took > slowResponse) && began.After(w.shrunk):
		w.limit = max(w.limit/2, minWindow)
		w.shrunk = now
	case took < quickResponse && answered && !throttled && len(w.waiting) > 0:
		w.limit++
	}
}
