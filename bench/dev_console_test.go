package bench

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestConsoleURLHasTheListenersScheme(t *testing.T) {
	for _, start := range []func(http.Handler) *httptest.Server{httptest.NewServer, httptest.NewTLSServer} {
		s := start(http.NotFoundHandler())
		if got := consoleURL(s.Listener.Addr().String()); got != s.URL {
			t.Errorf("got %s, want %s", got, s.URL)
		}
		s.Close()
	}
}
