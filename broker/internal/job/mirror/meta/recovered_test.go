package meta

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/internal/api/brokerapi"
)

func TestActivationLastsUntilTheTombstonesAreApplied(t *testing.T) {
	for tombstones, want := range []bool{false, true} {
		on := Recovered{Activating: true, Own: 2}
		on.Delays = 5
		on.Count(6, []*cut.Part{{Cancelled: make([]brokerapi.CancelledKey, tombstones)}})
		if on.Activating != want || (on.Own == Counted) != want || on.Delays != 4 || on.Lost != 1 {
			t.Errorf("with %d tombstones: %+v", tombstones, on)
		}
	}
}
