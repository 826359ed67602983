package balance

import "slices"

func (p *partition) inLeaderRack(b *broker) bool { return p.LeaderRack != "" && b.Rack == p.LeaderRack }

// spansRacks reports whether the replicas satisfy min.insync.racks with to in the place of from,
// which may both be nil. The controller refuses a whole plan for one move that does not.
func (p *partition) spansRacks(from, to *broker) bool {
	if p.MinRacks <= 1 {
		return true
	}
	racks := make([]int, 0, 8)
	for _, b := range p.replicas {
		if b == from {
			b = to
		}
		if b.Rack != "" && !slices.Contains(racks, b.rack) {
			racks = append(racks, b.rack)
		}
	}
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

// misplacement rates b as the place of the replica that is now on current: by
// the other replicas in its rack, and worst in the wrong pool.
func (p *partition) misplacement(current, b *broker) (score int) {
	if !p.internal() && b.Pool != p.Pool {
		return len(p.replicas)
	}
	if b.Rack == "" && p.MinRacks > 1 {
		return len(p.replicas) - 1 // it counts for no rack
	}
	for _, other := range p.replicas {
		if other != current && other.rack == b.rack {
			score++
		}
	}
	return score
}

// mayEnter reports whether the replica on from may move to the rack and pool of to.
func (p *partition) mayEnter(from, to *broker) bool {
	return p.movable && (p.internal() || to.Pool == p.Pool) && p.misplacement(from, to) <= p.misplacement(from, from) && p.keepsRacks(from, to)
}

// rackClosed reports whether that holds for none of the partitions.
func rackClosed(partitions []*partition, from, to *broker) bool {
	return !slices.ContainsFunc(partitions, func(p *partition) bool { return p.mayEnter(from, to) })
}

func (p *partition) mayMove(from, to *broker) bool {
	return !slices.Contains(p.replicas, to) && slices.Contains(p.replicas, from) && (p.weight <= to.free || p.storedOn(to)) && p.mayEnter(from, to)
}

// fixRacks moves replicas that are in the wrong pool or rack. A partition that still
// lacks racks then stays as it was.
func (c *cluster) fixRacks() {
	var sites []*broker // one of each rack in each pool
	for _, b := range c.available {
		if !slices.ContainsFunc(sites, func(s *broker) bool { return s.rack == b.rack && s.Pool == b.Pool }) {
			sites = append(sites, b)
		}
	}
	for n := range c.partitions {
		p, start := &c.partitions[n], len(c.steps)
		if !p.movable {
			continue
		}
		if p.misplaced(sites) {
			c.fixPlacement(p)
		}
		c.enterLeaderRack(p)
		if !p.spansRacks(nil, nil) {
			c.undo(start)
			p.movable = false
		}
	}
}

func (p *partition) misplaced(sites []*broker) bool {
	return slices.ContainsFunc(p.replicas, func(from *broker) bool {
		score := p.misplacement(from, from)
		return score > 0 && slices.ContainsFunc(sites, func(to *broker) bool { return p.misplacement(from, to) < score })
	})
}

func (c *cluster) fixPlacement(p *partition) {
	fullestFirst := slices.SortedStableFunc(slices.Values(p.replicas), func(a, b *broker) int { return p.topic.compare(b, a) })
	for _, from := range fullestFirst {
		best, lowest := from, p.misplacement(from, from)
		if lowest == 0 {
			continue
		}
		for _, to := range c.available {
			score := p.misplacement(from, to)
			if (score < lowest || score == lowest && best != from && p.topic.compare(to, best) < 0) && p.mayMove(from, to) {
				best, lowest = to, score
			}
		}
		if best != from {
			c.move(p, from, best)
		}
	}
}

// enterLeaderRack moves a replica to the leader rack if that has none.
func (c *cluster) enterLeaderRack(p *partition) {
	if p.LeaderRack == "" || slices.ContainsFunc(p.replicas, p.inLeaderRack) {
		return
	}
	from := slices.MaxFunc(p.replicas, p.topic.compare)
	candidates := slices.DeleteFunc(slices.Clone(c.available), func(to *broker) bool { return !p.inLeaderRack(to) || !p.mayMove(from, to) })
	if len(candidates) > 0 {
		c.move(p, from, slices.MinFunc(candidates, p.topic.compare))
	}
}

// mayLead reports whether the controller would leave the leadership with b.
func (p *partition) mayLead(b *broker) bool {
	preferred := func(b *broker) bool { return b.available && p.inLeaderRack(b) }
	return preferred(b) || b.available && !slices.ContainsFunc(p.replicas, preferred)
}
