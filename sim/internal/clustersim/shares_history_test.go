package clustersim

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestOnlyAFailoverRepeatsTheLastDelivery(t *testing.T) {
	w, g := &shares{c: newCluster(1, nil)}, &shareGroup{shareRules: shareRules{limit: 2}}
	own := &shareSession{member: new(shareMember)}
	f := func(count int16, to *shareSession, epoch wire.Epoch, allowed bool) {
		t.Helper()
		problem := w.checkRedelivery(g, &delivery{count: count, session: own}, &delivery{count: count, session: to, leaderEpoch: epoch})
		if (problem == "") != allowed {
			t.Errorf("the problem is %q", problem)
		}
	}

	f(2, own, 2, true) // leadership has left and returned
	f(2, own, 1, false)
	f(1, own, 2, false)
	f(2, &shareSession{member: new(shareMember)}, 2, false)
}
