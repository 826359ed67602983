package coord

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/wire"
)

// inRacks returns a scene with one broker for each letter. w is a witness, and - has no rack.
func inRacks(t *testing.T, racks string) *scene {
	s := newScene(t, 0)
	for n, rack := range racks {
		s.startIn(wire.NodeID(n+1), string(rack))
	}
	return s
}

func (s *scene) startIn(n wire.NodeID, rack string) {
	c := s.registration(n, true)
	c.Rack = strings.Trim(rack, "-")
	if rack == "w" {
		c.Pool = wire.WitnessPool
	}
	s.do(c)
	s.do(UnfenceBroker{n, s.epoch(n)})
}

func minRacksDefault(n int) Command {
	return AlterDefaults{Set: set(fmt.Sprint("min.insync.racks=", n))}
}

func placedOn(replicas ...wire.NodeID) Command {
	return CreateTopic{Name: "t", Partitions: 1, Placement: &Placement{[]nodes{replicas}}}
}

func moveTo(replicas ...wire.NodeID) Reassign {
	return Reassign{Moves: []Move{{ID: p0, Replicas: replicas}}}
}

func twoSites(t *testing.T) *scene {
	s := inRacks(t, "aabbw")
	s.do(minRacksDefault(2), placedOn(1, 2, 3, 4))
	return s
}

func (s *scene) expectRacks(topic, want string) {
	s.t.Helper()
	for n, p := range s.AnyTopic(topic).States {
		var racks []string
		for _, node := range p.Assigned() {
			racks = append(racks, s.Rack(node))
		}
		slices.Sort(racks)
		if got := strings.Join(racks, ""); got != want {
			s.t.Fatalf("%s/%d is in the racks %s, want %s", topic, n, got, want)
		}
	}
}

func TestOtherRackStaysEligible(t *testing.T) {
	s := twoSites(t)
	s.do(s.propose(p0, 1, 2), AlterTopic{ID: p0.Topic, Set: set("min.insync.replicas=1")})
	s.expect("1 [1 2] [3 4] []")
	s.fence(1, 2)
	s.expect("3 [3] [1 2 4] []")
	s.do(minRacksDefault(1))
	s.expect("3 [3] [] []")
	s.do(minRacksDefault(2)) // rack a lacks what was committed meanwhile
	s.startIn(1, "a")
	s.fence(3)
	s.expect("-1 [] [3] []")
}

func TestDemotionKeepsMinRacks(t *testing.T) {
	s := twoSites(t)
	for _, n := range (nodes{3, 4}) {
		s.do(DemoteBroker{n, s.epoch(n), Demotion{Peers: nodes{5}}})
	}
	s.expect("1 [1 2 4] [] []")
	s.env.suspects = nodes{1, 2}
	s.refuses(minRacksDefault(1), "BUSY")
	s.env.suspects = nil
	s.do(minRacksDefault(1))
	s.expect("1 [1 2] [] []")
}

func TestOneSiteWaitsForTheVerdict(t *testing.T) {
	s := twoSites(t)
	s.env.suspects = nodes{1, 2}
	s.do(s.propose(p0, 1, 2))
	s.refuses(minRacksDefault(1), "BUSY")
	s.refuses(AlterTopic{ID: p0.Topic, Set: set("min.insync.racks=1")}, "BUSY")
	s.refuses(AlterTopic{ID: p0.Topic, Set: slices.Concat(set("min.insync.racks=1"), set("min.insync.replicas=1"))}, "BUSY")
	s.catchUp()
	s.env.unheard = nodes{1}
	s.refuses(minRacksDefault(1), "BUSY")
	s.env.unheard = nil
	s.do(minRacksDefault(1))
	s.do(s.propose(p0, 1, 2))
	s.expect("1 [1 2 3 4] [] []")
	s.env.suspects = nil
	s.do(s.propose(p0, 1, 2))
	s.expect("1 [1 2] [] []")
}

func TestMinRacksDefaultCoversEveryTopic(t *testing.T) {
	s := inRacks(t, "aabb")
	s.do(CreateInternalTopic{ID: GroupsTopic}, minRacksDefault(2))
	s.fence(3, 4) // they get their share all the same
	s.do(CreateInternalTopic{ID: AuditTopic}, CreateTopic{Name: wire.DeadLetterTopic("g"), Partitions: 2},
		MirrorTopic{Name: "copy", Partitions: 2}, MirrorTopic{Name: "promoted", Partitions: 2})
	s.do(MirrorTopic{ID: s.Topic("promoted").ID, Promote: true})
	s.pass(0)
	for _, want := range []int{2, 1} {
		s.do(minRacksDefault(want))
		for topic := range s.AllTopics() {
			s.expectRacks(topic.Name, "aabb")
			if got := topic.MinRacks(topic.States[0]); got != want {
				t.Errorf("%s needs %d racks, want %d", topic.Name, got, want)
			}
		}
	}
}

func TestChangesThatCouldNeverCommit(t *testing.T) {
	s := inRacks(t, "aab-w")
	s.do(placedOn(1, 4))
	s.refuses(minRacksDefault(3), "above the number of racks")
	s.refuses(minRacksDefault(2), "could commit nothing on the nodes [1 4]")
	s.do(moveTo(1, 3))
	s.refuses(minRacksDefault(2), "after they have moved")
	s.catchUp()
	s.do(minRacksDefault(2))
	s.refuses(moveTo(1, 2), "could commit nothing")
	s.refuses(moveTo(1, 5), "is a witness")
	s.refuses(DecommissionBroker{Node: 3}, "fewer racks")
	s.refuses(CreateTopic{Name: "u", Partitions: 1, Replication: 1, Settings: set("min.insync.racks=2")}, "could commit nothing")
	s.do(CreateTopic{Name: "u", Partitions: 1, Replication: 1})

	s.startIn(3, "a")
	s.catchUp()
	for name, want := range map[string]bool{"t": false, "u": true} {
		topic := s.Topic(name)
		if got := s.CanCommit(topic, topic.States[0], topic.States[0].ISR); got != want {
			t.Errorf("after a change of rack, %s can commit: %t, want %t", name, got, want)
		}
	}
}

func TestMoveKeepsTheOtherRacksCopy(t *testing.T) {
	s := inRacks(t, "aabba")
	s.do(minRacksDefault(2), placedOn(1, 2, 3, 4))
	s.fence(4)
	s.do(moveTo(1, 2, 5, 4))
	s.catchUp()
	s.expect("1 [1 2 3 5] [] []")
}

func TestWitnessGivesUpReplicas(t *testing.T) {
	s := inRacks(t, "abc")
	s.do(CreateInternalTopic{ID: AuditTopic})
	s.startIn(3, "w")
	s.pass(0)
	s.expectRacks("@audit", "ab")
}

func TestOnlyTheClusterDisplaces(t *testing.T) {
	f := func(name string, want bool, cmds ...Command) {
		t.Helper()
		s := inRacks(t, "aabc")
		s.fence(4)
		s.do(cmds...)
		if got := s.Partition(p0).Displaced; got != want {
			t.Errorf("%s: displaced is %t, want %t", name, got, want)
		}
	}
	created, healed := CreateTopic{Name: "t", Partitions: 1}, moveTo(1, 3, 2)
	healed.Automatic = true

	f("created while a rack is down", true, created)
	f("then only reordered", true, created, moveTo(3, 2, 1))
	f("then moved by hand", false, created, moveTo(1, 2))
	f("placed by hand", false, placedOn(1, 2, 3))
	f("healed", true, placedOn(1, 3, 4), healed)
	f("healed, and as crowded before", false, placedOn(1, 2, 4), healed)
	f("cancelled", false, placedOn(1, 3, 4), healed, moveTo())
}

func TestChosenVotersStayUntilHealed(t *testing.T) {
	s := inRacks(t, "abcac")
	s.env.members.Voters = []raft.Peer{{ID: 1}, {ID: 2}, {ID: 3}}
	f := func(cmd SetVoters, want bool) {
		t.Helper()
		s.do(cmd)
		if got := s.VotersChosen(); got != want {
			t.Fatalf("after %+v: chosen is %t, want %t", cmd, got, want)
		}
	}
	f(SetVoters{Nodes: nodes{1, 2, 3}}, true)
	f(SetVoters{Nodes: nodes{1, 2, 5}, Automatic: true}, true)
	f(SetVoters{Nodes: nodes{1, 2, 4}, Automatic: true}, false)
	f(SetVoters{Nodes: nodes{1, 2, 4}}, true)
}

func TestMoveToOneReplicaWaitsForTheVerdict(t *testing.T) {
	for _, cmd := range []Command{moveTo(1), AlterTopic{ID: p0.Topic, Replication: 1}} {
		s := twoSites(t)
		s.do(s.propose(p0, 1, 2), AlterTopic{ID: p0.Topic, Set: set("min.insync.replicas=1")})
		s.env.unheard = nodes{1}
		s.refuses(cmd, "BUSY")
		s.env.unheard, s.env.suspects = nil, nodes{1}
		s.refuses(cmd, "BUSY")
		s.do(moveTo(1, 3)) // it still needs both racks
		s.env.suspects = nil
		s.do(cmd)
		s.expect("1 [1] [] []")
	}
}
