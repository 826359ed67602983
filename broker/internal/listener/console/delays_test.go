package console

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

// A coordinator of 0.7.0 ignores After, and sends the records that are due first.
func TestDelayPageBesideAnOldCoordinator(t *testing.T) {
	old := wire.ListDelaysResponse{Records: []wire.PendingRecord{{ID: wire.DelayID{Due: 1}}, {ID: wire.DelayID{Due: 3}}}}
	f := func(after int64, records int, incomplete bool) {
		t.Helper()
		var page DelayPage
		if got := page.merge([]wire.ListDelaysResponse{old, {Paged: true}}, wire.DelayID{Due: after}); len(got) != records || page.Incomplete != incomplete {
			t.Errorf("after %d: %v, incomplete: %v", after, got, page.Incomplete)
		}
	}
	f(0, 2, false)
	f(1, 1, true)
}
