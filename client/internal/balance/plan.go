package balance

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/wire"
)

// minWeight is added to each replica's bytes, so that empty partitions are
// spread by number. Internal topics get less, or their many small partitions
// would stand in for the users'.
const (
	minWeight         = 1 << 20
	minInternalWeight = 1 << 10
)

type partition struct {
	*wire.PartitionStatus
	replicas []*broker // as planned, the preferred leader first
	weight   int64
	movable  bool
	moves    int // planned so far
}

type broker struct {
	*wire.NodeDescription
	bin
}

func (b *broker) available() bool {
	return b.Up && !b.Draining && !b.Leaving && b.Pool != wire.WitnessPool
}

func (p *partition) internal() bool { return p.ID.Topic < wire.FirstUserTopic }

// Plan returns the moves that balance the cluster. Equal input gives equal moves.
func Plan(nodes []wire.NodeDescription, statuses []wire.PartitionStatus) (moves []wire.PartitionMove) {
	brokers, partitions := model(nodes, statuses)
	brokers = slices.DeleteFunc(brokers, func(b *broker) bool { return !b.available() })
	for _, p := range partitions {
		if p.movable {
			p.fixPlacement(brokers)
			p.enterLeaderRack(brokers)
		}
	}
	for _, pool := range pools(brokers) {
		even(pool, (*partition).mayMove, (*partition).move)
	}
	spreadLeaders(brokers, partitions, false)
	spreadLeaders(brokers, partitions, true)
	for _, p := range partitions {
		same := slices.EqualFunc(p.replicas, p.Replicas, func(b *broker, r wire.ReplicaStatus) bool { return b.ID == r.Node })
		if p.movable && p.spansRacks(nil, nil) && (!same || p.replicas[0].ID != p.Leader && p.replicas[0].available()) {
			m := wire.PartitionMove{ID: p.ID}
			for _, b := range p.replicas {
				m.Replicas = append(m.Replicas, b.ID)
			}
			moves = append(moves, m)
		}
	}
	for _, b := range brokers {
		moves = append(moves, b.evenDirs()...)
	}
	return moves
}

func model(nodes []wire.NodeDescription, statuses []wire.PartitionStatus) (brokers []*broker, partitions []*partition) {
	byID := map[wire.NodeID]*broker{}
	for n := range nodes {
		b := &broker{NodeDescription: &nodes[n]}
		byID[b.ID], brokers = b, append(brokers, b)
	}
	for n := range statuses {
		p := &partition{PartitionStatus: &statuses[n]}
		p.movable = len(p.Target) == 0 && len(p.ISR) == len(p.Replicas) && len(p.ISR) > 0
		for _, r := range p.Replicas {
			b := byID[r.Node]
			p.weight = max(p.weight, r.Bytes)
			p.movable = p.movable && b != nil && !b.Leaving && r.NextDir == wire.UUID{}
			if b != nil && (len(p.Target) == 0 || slices.Contains(p.Target, r.Node)) {
				p.replicas = append(p.replicas, b)
			}
		}
		if p.internal() {
			p.weight += minInternalWeight
		} else {
			p.weight += minWeight
		}
		for _, b := range p.replicas {
			b.add(p)
		}
		partitions = append(partitions, p)
	}
	return brokers, partitions
}

func pools(brokers []*broker) (all [][]*broker) {
	for _, b := range brokers {
		if at := slices.IndexFunc(all, func(pool []*broker) bool { return pool[0].Pool == b.Pool }); at >= 0 {
			all[at] = append(all[at], b)
		} else {
			all = append(all, []*broker{b})
		}
	}
	return all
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
		if other != current && other.Rack == b.Rack {
			score++
		}
	}
	return score
}

func (p *partition) mayMove(from, to *broker) bool {
	return !slices.Contains(p.replicas, to) && (p.internal() || to.Pool == p.Pool) &&
		p.misplacement(from, to) <= p.misplacement(from, from) && p.keepsRacks(from, to) && to.fits(p)
}

// fits reports whether the broker's free space, if known, takes p as well.
func (b *broker) fits(p *partition) bool {
	var free int64
	for _, d := range b.Dirs {
		if !d.Failed && d.Free < 0 {
			return true
		} else if !d.Failed {
			free += d.Free
		}
	}
	return b.incoming+p.weight <= free
}

func (p *partition) move(from, to *broker) {
	p.replicas[slices.Index(p.replicas, from)] = to
	from.transfer(p, &to.bin)
}

func (p *partition) fixPlacement(brokers []*broker) {
	fullestFirst := slices.SortedStableFunc(slices.Values(p.replicas), func(a, b *broker) int { return cmp.Compare(b.weight, a.weight) })
	for _, from := range fullestFirst {
		best, lowest := from, p.misplacement(from, from)
		if lowest == 0 {
			continue
		}
		for _, to := range brokers {
			score := p.misplacement(from, to)
			if (score < lowest || score == lowest && best != from && to.weight < best.weight) && p.mayMove(from, to) {
				best, lowest = to, score
			}
		}
		if best != from {
			p.move(from, best)
		}
	}
}

type directory struct {
	wire.DirDescription
	bin
}

// evenDirs plans moves between the broker's directories, for replicas that stay.
func (b *broker) evenDirs() (moves []wire.PartitionMove) {
	var dirs []*directory
	for _, d := range b.Dirs {
		if !d.Failed {
			dirs = append(dirs, &directory{DirDescription: d})
		}
	}
	holds := func(d *directory, p *partition) bool {
		return slices.ContainsFunc(p.Replicas, func(r wire.ReplicaStatus) bool { return cmp.Or(r.NextDir, r.Dir) == d.ID })
	}
	for _, d := range dirs {
		for _, p := range b.partitions {
			if holds(d, p) {
				d.add(p)
			}
		}
	}
	even(dirs,
		func(p *partition, _, to *directory) bool { return to.Free < 0 || to.incoming+p.weight <= to.Free },
		func(p *partition, from, to *directory) { from.transfer(p, &to.bin) })
	for _, d := range dirs {
		for _, p := range d.partitions {
			if !holds(d, p) {
				moves = append(moves, wire.PartitionMove{ID: p.ID, Dir: d.ID})
			}
		}
	}
	return moves
}
