package balance

import (
	"testing"

	"github.com/teralog/teralog/wire"
)

func TestPlanFollowsLeaderRack(t *testing.T) {
	nodes := testNodes(8, 4) // rack 3 has the nodes 3 and 7
	all := make([]wire.PartitionStatus, 16)
	place := func(n int, replicas ...wire.NodeID) {
		all[n] = placed(n, 1<<30, replicas...)
		all[n].LeaderRack = "3"
	}
	for n := range all {
		place(n, 0, wire.NodeID(1+n%3))
	}
	for _, m := range Plan(nodes, all, nil).Moves {
		place(int(m.ID.Partition), m.Replicas...)
	}
	leaders := map[wire.NodeID]int{}
	for _, p := range all {
		leaders[p.Leader]++
	}
	if leaders[3] != 8 || leaders[7] != 8 {
		t.Errorf("got the leaders %v, want 8 each on nodes 3 and 7", leaders)
	}
	if again := Plan(nodes, all, nil).Moves; len(again) > 0 {
		t.Errorf("a second plan has the moves %v, want none", again)
	}
}

func TestPlanKeepsMinRacks(t *testing.T) {
	nodes := testNodes(4, 4)
	nodes[2].Rack, nodes[3].Pool = "", wire.WitnessPool
	var all []wire.PartitionStatus
	for n := range 8 {
		p := placed(n, 1<<30, wire.NodeID(n%2), wire.NodeID(1-n%2))
		p.MinRacks = 2
		all = append(all, p)
	}
	if moves := Plan(nodes, all, nil).Moves; len(moves) > 0 {
		t.Errorf("got the moves %v, want none", moves)
	}
}
