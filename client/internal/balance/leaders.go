package balance

import (
	"cmp"
	"slices"
)

// leaderships lists the partitions of which each broker is the preferred leader.
type leaderships map[*broker][]*partition

// spreadLeaders reorders the replicas of the internal or the users' partitions
// until no broker could pass a leadership to one that has two fewer.
func spreadLeaders(brokers []*broker, partitions []*partition, internal bool) {
	led := leaderships{}
	for _, p := range partitions {
		if p.internal() == internal && len(p.replicas) > 0 {
			p.preferLeaderRack()
			led[p.replicas[0]] = append(led[p.replicas[0]], p)
		}
	}
	for busy := slices.Clone(brokers); len(busy) > 0; {
		most := slices.MaxFunc(busy, func(a, b *broker) int { return cmp.Compare(len(led[a]), len(led[b])) })
		if !led.shed(most) {
			busy = slices.DeleteFunc(busy, func(b *broker) bool { return b == most })
		}
	}
}

// shed takes one leadership from a broker, along the shortest chain of handovers
// that ends at a broker with at least two fewer.
func (led leaderships) shed(from *broker) bool {
	via := map[*broker]*partition{from: nil} // the partition that each broker would take over
	for queue := []*broker{from}; len(queue) > 0; queue = queue[1:] {
		for _, p := range led[queue[0]] {
			for _, b := range p.replicas {
				if _, seen := via[b]; seen || !p.movable || !p.mayLead(b) {
					continue
				}
				via[b], queue = p, append(queue, b)
				if len(led[b])+2 <= len(led[from]) {
					for b != from {
						b = led.handOver(via[b], b)
					}
					return true
				}
			}
		}
	}
	return false
}

// handOver makes b the preferred leader of p and returns the previous one.
func (led leaderships) handOver(p *partition, b *broker) *broker {
	old, at := p.replicas[0], slices.Index(p.replicas, b)
	p.replicas[0], p.replicas[at] = b, old
	led[old] = slices.DeleteFunc(led[old], func(q *partition) bool { return q == p })
	led[b] = append(led[b], p)
	return old
}
