package coord

import (
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func TestLeadersReturnInBatches(t *testing.T) {
	s := newScene(t, 3)
	s.do(CreateTopic{Name: "t", Partitions: 3})
	ids := []wire.PartitionID{p0, {Topic: p0.Topic, Partition: 1}, {Topic: p0.Topic, Partition: 2}}
	for _, id := range ids {
		s.do(Reassign{Moves: []Move{{ID: id, Replicas: nodes{1, 2, 3}}}})
	}
	s.restart(1, true)
	for _, id := range ids {
		s.do(s.propose(id, 1, 2, 3))
		s.pass(time.Second)
	}
	after := func(d time.Duration, want int) {
		t.Helper()
		s.pass(d)
		s.handOver()
		if got := s.Load(1).Leaders; got != want {
			t.Fatalf("node 1 leads %d partitions, want %d", got, want)
		}
	}
	after(preferredDelay-3*time.Second, 1)
	after(returnGap-time.Second, 1)
	after(time.Second, 3)
}
