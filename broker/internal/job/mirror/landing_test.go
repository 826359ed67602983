package mirror

import (
	"testing"

	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/internal/api/brokerapi"
)

func TestActivationLastsUntilTheTombstonesAreApplied(t *testing.T) {
	for tombstones, want := range []bool{false, true} {
		on := landed{activating: true, own: 2}
		on.Delays = 5
		on.count(6, []*cut.Part{{Cancelled: make([]brokerapi.CancelledKey, tombstones)}})
		if on.activating != want || (on.own == counted) != want || on.Delays != 4 || on.lost != 1 {
			t.Errorf("with %d tombstones: %+v", tombstones, on)
		}
	}
}
