package coord

import (
	"testing"
	"time"
)

func TestLeaderRackInElections(t *testing.T) {
	s, prefer := replicated(t, "min.insync.replicas=1"), AlterTopic{ID: p0.Topic, Set: set("leader.rack=0")} // node 3
	s.do(prefer)
	s.pass(0)
	s.pass(preferredDelay)
	s.handOver()
	s.expect("3 [1 2 3] [] []")
	s.pass(time.Second)
	s.pass(time.Hour)
	s.handOver()
	s.expect("3 [1 2 3] [] []")

	s.do(TransferLeader{ID: p0, To: 1})
	s.handOver()
	s.fence(1)
	s.expect("3 [2 3] [] []")
	s.do(DrainBroker{Node: 3})
	s.handOver()
	s.expect("2 [2 3] [] []")
}

func TestLeaderRackInPlacement(t *testing.T) {
	s := newScene(t, 6)
	s.do(CreateTopic{Name: "t", Partitions: 6, Replication: 2, Settings: set("leader.rack=2")})
	if a, b := s.Load(2).Leaders, s.Load(5).Leaders; a != 3 || b != 3 {
		t.Fatalf("the brokers of the rack lead %d and %d partitions", a, b)
	}
	s.do(CreateTopic{Name: "elsewhere", Partitions: 1, Settings: set("leader.rack=unknown")})
}
