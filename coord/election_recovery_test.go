package coord

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestOtherReplicasReportAfterTheLastKnown(t *testing.T) {
	s := replicated(t)
	f := func(node wire.NodeID, want string) {
		t.Helper()
		if got := fmt.Sprint(s.ElectionBaseline(p0, node)); got != want {
			t.Fatalf("the baseline of node %d is %s, want %s", node, got, want)
		}
	}
	s.fence(1, 2, 3)
	s.restart(1, false)
	s.restart(2, false)
	s.restart(3, false)

	f(2, "-1 0 true")
	s.do(s.logEnd(2, 0, 70))
	f(1, "0 70 false")
	s.do(s.logEnd(3, wire.NoEpoch, -1)) // its log may yet be opened
	f(1, "0 70 false")
	s.do(s.logEnd(3, 0, 90))
	f(1, "0 90 true")
	s.fence(3)
	f(1, "0 70 false")
	s.do(ElectUnclean{ID: p0})
	f(1, "0 70 true")
}

func TestSecondUncleanElectionReportsWhereHistoriesPart(t *testing.T) {
	s := replicated(t)
	s.fence(1, 2, 3)
	s.restart(3, false)
	s.do(ElectUnclean{ID: p0})
	s.do(s.logEnd(3, 0, 10))
	s.fence(3)
	s.restart(1, false)
	s.do(ElectUnclean{ID: p0})
	s.do(s.logEnd(1, 0, 24))
	if p := s.Partition(p0); p.Leader != 1 || p.LossOffset != 10 {
		t.Fatalf("%+v, want leader 1 and a loss from offset 10", p)
	}
}
