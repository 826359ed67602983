//go:build linux

package suite

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// TestAwaitParked has one more fetch parked with each look, up to four, and then a broker
// that says no more.
func TestAwaitParked(t *testing.T) {
	var looks atomic.Int64
	view := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if looks.Add(1) > 4 {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		fmt.Fprintln(w, "teralog_parked_fetches", looks.Load())
	}))
	defer view.Close()
	addr := view.Listener.Addr().String()
	for _, n := range []int64{0, 3} {
		if err := awaitParked(t.Context(), addr, n); err != nil || looks.Load() != n {
			t.Fatalf("%d looks for %d: %v", looks.Load(), n, err)
		}
	}
	if err := awaitParked(t.Context(), addr, 5); err == nil || !strings.Contains(err.Error(), "4 of 5 readers") {
		t.Fatal(err)
	}
}
