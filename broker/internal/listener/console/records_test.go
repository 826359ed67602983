package console

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestSearchesAreBounded(t *testing.T) {
	b := &Broker{Records: "on"}
	b.searches.Store(maxSearches)
	w := httptest.NewRecorder()
	writeError(w, b.withTopic(new(Query), nil))
	if w.Code != http.StatusServiceUnavailable || w.Header().Get("Retry-After") != "1" || b.searches.Load() != maxSearches {
		t.Fatalf("%d %v, %d searches", w.Code, w.Header(), b.searches.Load())
	}
}
