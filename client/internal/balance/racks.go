package balance

import (
	"cmp"
	"slices"
)

func (p *partition) inLeaderRack(b *broker) bool { return p.LeaderRack != "" && b.Rack == p.LeaderRack }

// spansRacks reports whether the replicas satisfy min.insync.racks with to in the place of from,
// which may both be nil. The controller refuses a whole plan for one move that does not.
func (p *partition) spansRacks(from, to *broker) bool {
	if p.MinRacks <= 1 {
		return true
	}
	racks := map[string]bool{}
	for _, b := range p.replicas {
		if b == from {
			b = to
		}
		racks[b.Rack] = true
	}
	delete(racks, "")
	return len(racks) >= int(p.MinRacks)
}

// keepsRacks reports whether a move preserves min.insync.racks and a replica in the leader rack.
// The right pool matters more than the leader rack.
func (p *partition) keepsRacks(from, to *broker) bool {
	stays := func(b *broker) bool { return b != from && p.inLeaderRack(b) }
	if p.inLeaderRack(from) && from.Pool == p.Pool && !p.inLeaderRack(to) && !slices.ContainsFunc(p.replicas, stays) {
		return false
	}
	return p.spansRacks(from, to) || !p.spansRacks(nil, nil)
}

// enterLeaderRack moves a replica to the leader rack if that has none.
func (p *partition) enterLeaderRack(brokers []*broker) {
	if p.LeaderRack == "" || slices.ContainsFunc(p.replicas, p.inLeaderRack) {
		return
	}
	byWeight := func(a, b *broker) int { return cmp.Compare(a.weight, b.weight) }
	from := slices.MaxFunc(p.replicas, byWeight)
	candidates := slices.DeleteFunc(slices.Clone(brokers), func(to *broker) bool { return !p.inLeaderRack(to) || !p.mayMove(from, to) })
	if len(candidates) > 0 {
		p.move(from, slices.MinFunc(candidates, byWeight))
	}
}

// mayLead reports whether the controller would leave the leadership with b.
func (p *partition) mayLead(b *broker) bool {
	preferred := func(b *broker) bool { return b.available() && p.inLeaderRack(b) }
	return preferred(b) || b.available() && !slices.ContainsFunc(p.replicas, preferred)
}

// preferLeaderRack makes a replica in the leader rack the preferred leader.
func (p *partition) preferLeaderRack() {
	if at := slices.IndexFunc(p.replicas, p.mayLead); p.movable && at > 0 && p.inLeaderRack(p.replicas[at]) {
		p.replicas[0], p.replicas[at] = p.replicas[at], p.replicas[0]
	}
}
