package coord

import (
	"math"
	"slices"

	"github.com/teralog/teralog/internal/rules/placement"
	"github.com/teralog/teralog/wire"
)

// replace returns count replicas for a partition that keeps only staying, as a rebalance would
// choose them. If the preferred leader is not among those, it chooses one too.
func (p *placer) replace(staying []wire.NodeID, count int, preferred wire.NodeID) ([]wire.NodeID, error) {
	p.byDisks = true
	target, err := p.extend(staying, count)
	p.byDisks = false
	if err != nil || len(staying) == 0 || staying[0] == preferred {
		return target, err
	}
	target = slices.Clone(target)
	placement.Lead(target, func(n wire.NodeID) bool { return p.d.inLeaderRack(p.topic, n) }, p.leaderRank)
	if h := p.host(target[0]); h != nil {
		h.topic.Preferred++
		h.total.Preferred++
	}
	return target, nil
}

func (p *placer) leaderRank(node wire.NodeID) uint64 {
	h := p.host(node)
	if h == nil || h.reluctance > 0 {
		return math.MaxUint64
	}
	return placement.Rank(h.topic.Preferred, h.total.Preferred, placement.FullShare)
}

// weighDisks sets the share of each host.
func (p *placer) weighDisks() {
	capacities := make([]int64, len(p.hosts))
	for n := range p.hosts {
		for _, dir := range p.hosts[n].dirs {
			capacities[n] += dir.Total
		}
		if capacities[n] == 0 {
			capacities[n] = -1
		}
	}
	for n, share := range placement.Shares(capacities) {
		p.hosts[n].share = share
	}
}
