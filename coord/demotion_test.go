package coord

import (
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/wire"
)

func demotable(t *testing.T) *scene {
	s := replicated(t)
	s.do(TransferLeader{ID: p0, To: 1})
	return s
}

func (s *scene) demote(n wire.NodeID, m Demotion) { s.do(DemoteBroker{n, s.epoch(n), m}) }

func (s *scene) fill(n wire.NodeID) {
	dir, _ := s.Partition(p0).Dir(n)
	s.demote(n, Demotion{Dirs: []wire.UUID{dir}})
}

// expectRoles checks p0's leader, and for nodes 1 to 3 whether each is in sync (s), may
// join the ISR (j) or is kept out (-).
func (s *scene) expectRoles(want string) {
	s.t.Helper()
	p := s.Partition(p0)
	got := fmt.Sprint(p.Leader, " ")
	for n := wire.NodeID(1); n <= 3; n++ {
		switch {
		case p.InSync(n):
			got += "s"
		case s.MayJoinISR(p0, Member{n, s.epoch(n)}):
			got += "j"
		default:
			got += "-"
		}
	}
	if got != want {
		s.t.Fatalf("roles %q, want %q: %+v", got, want, p)
	}
}

func TestDemotion(t *testing.T) {
	f := func(m Demotion, want string) {
		t.Helper()
		s := demotable(t)
		s.demote(1, m)
		s.expectRoles(want)
		s.pass(time.Hour)
		s.expectRoles(want)

		s.demote(1, Demotion{})
		s.catchUp()
		s.pass(preferredDelay)
		s.handOver()
		s.expectRoles("1 sss")
	}

	f(Demotion{Peers: nodes{2}}, "2 -ss")
	f(Demotion{NoClients: true}, "2 sss")           // it can still replicate
	f(Demotion{Dirs: []wire.UUID{{0xff}}}, "1 sss") // another disk
}

func TestFullDisksNeverCostTheISRItsMinimum(t *testing.T) {
	s := demotable(t)
	s.fill(1)
	s.expectRoles("2 -ss")
	s.fill(2)
	s.expectRoles("3 jss")
	s.fill(3)
	s.expectRoles("3 jss") // so a trim can still free space
}

func TestDemotedReplicaStepsInAfterASecondFault(t *testing.T) {
	s := demotable(t)
	s.demote(1, Demotion{Peers: nodes{2}})
	s.fence(2)
	s.expectRoles("3 j-s")
	s.do(s.propose(p0, 1, 3))
	s.refuses(TransferLeader{ID: p0, To: 1}, "is demoted")
	s.fence(3)
	s.expectRoles("1 s--")
}

func TestLeaderThatLostItsFollowersToABrokenLink(t *testing.T) {
	s := demotable(t)
	s.do(s.propose(p0, 1))
	s.fill(1)
	s.expectRoles("1 sjj") // they can still fetch what it has
	s.demote(1, Demotion{Peers: nodes{2, 3}})
	s.expectRoles("2 jsj")
}

func TestNewPartitionsLeaveADemotedBroker(t *testing.T) {
	s := demotable(t)
	s.demote(1, Demotion{NoClients: true})
	s.do(CreateTopic{Name: "new", Partitions: 6})
	if s.pass(upkeepInterval); s.Load(1).Leaders > 0 || s.Listed(s.Broker(1)) {
		t.Fatalf("node 1 has %+v", s.Load(1))
	}
}

func TestDemotionHidesAnUnreachableBroker(t *testing.T) {
	s := replicated(t)
	s.demote(1, Demotion{NoClients: true})
	if s.Listed(s.Broker(1)) {
		t.Fatal("node 1 is listed")
	}
}

func TestSlowLeaderHandsOverWithoutALoss(t *testing.T) {
	s := demotable(t)
	m := Demotion{Slow: true, Evidence: "its flushes take 1s"}
	s.demote(1, m)
	s.equal(s.Demotion(1).Evidence, m.Evidence)
	s.pass(time.Hour)
	s.expectRoles("1 sss") // until its followers have all that it has acknowledged
	s.do(s.propose(p0))
	s.expectRoles("2 -ss")

	s.fill(3)
	s.expectRoles("2 jss") // a slow replica is better than a full one
	s.do(s.propose(p0, 1, 2, 3))
	s.expectRoles("2 ss-")
	s.refuses(TransferLeader{ID: p0, To: 1}, "is demoted")
}

// A leader asks on every write while a follower that has caught up is outside the ISR.
func TestExclusionAllocatesNothing(t *testing.T) {
	s := twoSites(t)
	dir, _ := s.Partition(p0).Dir(4)
	for _, m := range []Demotion{{Slow: true, Evidence: "its flushes take 1s"}, {Peers: nodes{5}}, {Dirs: []wire.UUID{dir}}} {
		s.demote(4, m)
		s.demote(3, Demotion{Slow: true}) // it stays for its rack
		member := Member{4, s.epoch(4)}
		if got := testing.AllocsPerRun(10, func() { s.MayJoinISR(p0, member) }); got > 0 {
			t.Errorf("with %+v: %v allocations, want none", m, got)
		}
	}
}
