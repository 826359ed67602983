package testidp

import (
	"net/http/httptest"
	"strings"
	"testing"
)

// Tests of withdrawn keys rely on this.
func TestRotateKeepsOneOldKey(t *testing.T) {
	f := &Fake{requests: map[string]int{}}
	var ids []string
	for range 3 {
		f.Rotate()
		ids = append(ids, f.keys[len(f.keys)-1].id)
	}
	w := httptest.NewRecorder()
	f.ServeHTTP(w, httptest.NewRequest("GET", "/jwks", nil))
	for i, id := range ids {
		if got, want := strings.Contains(w.Body.String(), id), i > 0; got != want {
			t.Errorf("key %d is published: got %t, want %t", i, got, want)
		}
	}
}
