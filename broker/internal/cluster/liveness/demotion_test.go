package liveness

import (
	"testing"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

func TestBlameMovesOnlyToABrokerThatIsProvenSlow(t *testing.T) {
	for _, c := range []struct {
		blamed             bool // node 2
		suspected, demoted bool // node 3
		want               wire.NodeID
	}{
		{want: 2},
		{suspected: true, want: 3},
		{blamed: true, suspected: true, want: 2},
		{blamed: true, suspected: true, demoted: true, want: 3},
	} {
		v, m := measured(t, 3).views[0], new(model)
		if c.blamed {
			m.demotions = map[wire.NodeID]coord.Demotion{2: {Peers: []wire.NodeID{3}}}
		}
		v.session(3).slow.suspected, v.session(3).slow.demoted = c.suspected, c.demoted
		if got := v.blame([]link{{3, 2}}, m); got[c.want] == nil {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
