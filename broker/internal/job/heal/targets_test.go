package heal

import (
	"slices"
	"testing"

	"github.com/teralog/teralog/internal/rules/balance"
	"github.com/teralog/teralog/wire"
)

func TestMeasurementsDecideAmongEquals(t *testing.T) {
	type byNode = map[wire.NodeID]int64
	_, image := grown(t)
	id := wire.PartitionID{Topic: image.Topic("a").ID}
	old := image.Partition(id).Replicas
	f := func(stored, traffic byNode, want wire.NodeID) {
		t.Helper()
		p := newPlan(image, old[1], available(image))
		p.stored, p.rates[id] = stored, balance.Rate{In: 1}
		targets := newTargets(p)
		targets.loads.traffic = traffic
		if got, _ := targets.choose(id, p.candidates(id)); !slices.Equal(got, []wire.NodeID{old[0], old[2], want}) {
			t.Errorf("%v became %v, want node %d", old, got, want)
		}
	}
	f(nil, byNode{}, 4)
	f(byNode{4: 200 << 30, 5: 100 << 30}, byNode{5: 100}, 5) // disk use comes first
	f(byNode{4: 100 << 30, 5: 104 << 30}, byNode{4: 100}, 5) // unless it is nearly equal
	f(byNode{4: 100 << 30}, byNode{}, 4)                     // a silent broker does not count as empty
}

func TestTheQuietestOfEqualsLeads(t *testing.T) {
	_, image := grown(t)
	id := wire.PartitionID{Topic: image.Topic("a").ID}
	old := image.Partition(id).Replicas
	for busy, want := range map[wire.NodeID]wire.NodeID{old[1]: old[2], old[2]: old[1]} {
		p := newPlan(image, old[0], available(image)[:4])
		targets := newTargets(p)
		targets.counts(id.Topic).leaders[4] = 5
		targets.loads.traffic[busy] = 100
		if got, _ := targets.choose(id, p.candidates(id)); got[0] != want {
			t.Errorf("%v became %v, although node %d is busy", old, got, busy)
		}
	}
}

func TestHeavyReplicasGoToDifferentBrokers(t *testing.T) {
	_, image := grown(t)
	p := newPlan(image, 1, available(image)[1:])
	p.space, p.stored = map[wire.NodeID]int64{4: 1 << 40, 5: 1 << 40}, map[wire.NodeID]int64{4: 0, 5: 0}
	for _, id := range p.wanted {
		p.bytes[id] = 0
		if id.Partition == 1 {
			p.bytes[id] = 1 << 30
		}
	}
	if moves := p.moves(); len(moves) != len(p.wanted) || p.space[4] != p.space[5] {
		t.Errorf("%d moves leave the space %v", len(moves), p.space)
	}
}
