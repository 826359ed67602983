package balance

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/teralog/teralog/wire"
)

func testNodes(count, racks int) []wire.NodeDescription {
	nodes := make([]wire.NodeDescription, count)
	for n := range nodes {
		nodes[n] = wire.NodeDescription{ID: wire.NodeID(n), Up: true, Rack: fmt.Sprint(n % racks), Dirs: []wire.DirDescription{{ID: wire.UUID{1, byte(n)}, Free: 1 << 50}}}
	}
	return nodes
}

func placed(n int, bytes int64, nodes ...wire.NodeID) wire.PartitionStatus {
	p := wire.PartitionStatus{ID: wire.PartitionID{Topic: 2000, Partition: int32(n)}, Leader: nodes[0], ISR: nodes}
	for _, node := range nodes {
		p.Replicas = append(p.Replicas, wire.ReplicaStatus{Node: node, Dir: wire.UUID{1, byte(node)}, Bytes: bytes})
	}
	return p
}

func TestPlanAfterDoubling(t *testing.T) {
	for seed := range uint64(20) {
		rng, nodes := rand.New(rand.NewPCG(seed, 1)), testNodes(6, 3)
		var all []wire.PartitionStatus
		var total, copied int64
		for n := range 60 {
			all = append(all, placed(n, rng.Int64N(1<<30), 0, 1, 2))
			total += 3 * all[n].Replicas[0].Bytes
		}
		for _, m := range Plan(nodes, all, nil).Moves {
			n := int(m.ID.Partition)
			all[n] = placed(n, all[n].Replicas[0].Bytes, m.Replicas...)
		}
		bytes, leaders := make([]int64, 6), make([]int, 6)
		for _, p := range all {
			leaders[p.Leader]++
			racks := map[string]bool{}
			for _, r := range p.Replicas {
				bytes[r.Node] += r.Bytes
				racks[nodes[r.Node].Rack] = true
				if r.Node > 2 {
					copied += r.Bytes
				}
			}
			if len(racks) != 3 {
				t.Fatalf("seed %d: replicas %v share a rack", seed, p.ISR)
			}
		}
		if slices.Max(bytes)-slices.Min(bytes) > total/6/8 || slices.Max(leaders) != 10 || copied > total*55/100 {
			t.Fatalf("seed %d: bytes %v, leaders %v, copied %d of %d", seed, bytes, leaders, copied, total)
		}
		if again := Plan(nodes, all, nil).Moves; len(again) > 0 {
			t.Fatalf("seed %d: a second plan has %d moves", seed, len(again))
		}
	}
}

func TestPlanRules(t *testing.T) {
	f := func(want string, nodes []wire.NodeDescription, all ...wire.PartitionStatus) {
		t.Helper()
		got := ""
		for _, m := range Plan(nodes, all, nil).Moves {
			got += fmt.Sprint(m.ID.Partition, m.Replicas, m.Dir[0], ";")
		}
		if got != want {
			t.Errorf("moves %q, want %q", got, want)
		}
	}
	second := func(change func(*wire.NodeDescription)) []wire.NodeDescription {
		nodes := testNodes(2, 1)
		change(&nodes[1])
		return nodes
	}
	a, b := placed(0, 1<<30, 0), placed(1, 1<<30, 0)

	f("", testNodes(2, 1), a) // a move would only reverse the imbalance
	f("0 [1] 0;", testNodes(2, 1), a, b)
	f("", second(func(n *wire.NodeDescription) { n.Up = false }), a, b)
	f("", second(func(n *wire.NodeDescription) { n.Draining = true }), a, b)
	f("", second(func(n *wire.NodeDescription) { n.Dirs[0].Free = 1 << 29 }), a, b)
	f("", second(func(n *wire.NodeDescription) { n.Pool = "ssd" }), a, b)
	f("0 [1 2] 0;", testNodes(3, 2), placed(0, 1, 0, 2)) // both were in one rack

	twoDisks := testNodes(1, 1)
	twoDisks[0].Dirs = append(twoDisks[0].Dirs, wire.DirDescription{ID: wire.UUID{7}, Free: 1 << 50})
	f("0 [] 7;", twoDisks, a, b)
	twoDisks[0].Dirs[1].Free = 1 << 40
	f("", twoDisks, a, b) // the second is far smaller

	a.Pool = "ssd"
	f("0 [1] 0;", second(func(n *wire.NodeDescription) { n.Pool = "ssd" }), a)
}
