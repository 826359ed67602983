package raft

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/sim/script"
)

// A node that campaigns without pre-votes returns with a high term and a short
// log. The only other live node must learn that term from a refused pre-vote, or
// neither could ever win.
func TestPeerWithoutPreVote(t *testing.T) {
	s := &stage{t: t, nodes: map[NodeID]*actor{}, cut: map[[2]NodeID]bool{}}
	do := func(name string, args ...string) { s.exec(&script.Command{Name: name, Args: args}) }
	do("cluster", "1", "2", "3")
	do("stand", "1")
	do("settle")
	do("reach", "3")
	do("propose", "1", "a")
	for range 5 {
		s.nodes[3].driver.node.campaign(false, false)
		s.turn(s.nodes[3])
		do("settle")
	}
	do("heal")
	do("reach", "1")
	for range 100 {
		do("tick", "2", "1")
		do("settle")
	}
	if status := s.nodes[2].driver.Status(); !status.Leads || !slices.Equal(s.nodes[3].applied, []string{"a"}) {
		t.Fatalf("node 2: %+v; node 3 applied %v", status, s.nodes[3].applied)
	}
}
