package healthtest

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/mem"
)

// Want fails the test unless probe reports exactly these kinds.
func Want(t *testing.T, probe func(*health.Report), now mem.Now, kinds ...string) {
	t.Helper()
	r := &health.Report{Now: now}
	probe(r)
	var got []string
	for _, f := range r.Findings() {
		got = append(got, f.Kind)
	}
	if !slices.Equal(got, kinds) {
		t.Fatalf("findings %+v, want %q", r.Findings(), kinds)
	}
}
