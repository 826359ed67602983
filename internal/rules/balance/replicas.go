package balance

import (
	"cmp"
	"slices"
)

// sampled is how many suitable partitions are compared for one move.
const sampled = 6

// exceeds reports whether a, with na replicas of a topic, could give one to b, with nb, and still
// have as many for its disks. With equal disks, it has at least two more.
func exceeds(a *broker, na int, b *broker, nb int) bool { return (na-1)*b.share >= (nb+1)*a.share }

// compareLoad orders brokers as placement.Rank does, with bytes for the total.
func compareLoad(a *broker, na int, b *broker, nb int) int {
	if order := na*b.share - nb*a.share; order != 0 {
		return order
	}
	return cmp.Compare(a.weight*int64(b.share), b.weight*int64(a.share))
}

func (t *topic) compare(a, b *broker) int {
	return compareLoad(a, t.on(a).replicas, b, t.on(b).replicas)
}

// staysSpread reports whether a replica can move without making one broker of the pool exceed another.
func (t *topic) staysSpread(from, to *broker, pool []*broker) bool {
	given, taken := t.on(from).replicas, t.on(to).replicas
	if exceeds(to, taken+1, from, given-1) {
		return false
	}
	if from.share == to.share || len(t.partitions) == 1 {
		return true
	}
	return !slices.ContainsFunc(pool, func(b *broker) bool {
		n := t.on(b).replicas
		return b != from && b != to &&
			(exceeds(to, taken+1, b, n) != exceeds(to, taken, b, n) || exceeds(b, n, from, given-1) != exceeds(b, n, from, given))
	})
}

// A replicaSpreader spreads one topic at a time. Its slices are by broker.index.
type replicaSpreader struct {
	*cluster
	held    [][]*partition // of the topic
	blocked [][]bool       // the brokers that can take none of them
}

// spreadReplicas moves replicas until no broker exceeds one that could take any of them.
func (c *cluster) spreadReplicas() {
	s := replicaSpreader{c, make([][]*partition, len(c.brokers)), make([][]bool, len(c.brokers))}
	for n := range s.blocked {
		s.blocked[n] = make([]bool, len(c.brokers))
	}
	for _, t := range c.topics {
		for !t.spread && len(t.partitions) > 1 {
			t.spread = true
			for n := range s.held {
				s.held[n] = s.held[n][:0]
			}
			for _, p := range t.partitions {
				for _, b := range p.replicas {
					s.held[b.index] = append(s.held[b.index], p)
				}
			}
			for _, pool := range c.pools {
				s.spread(pool)
			}
		}
	}
}

func (s *replicaSpreader) compare(a, b *broker) int {
	return compareLoad(a, len(s.held[a.index]), b, len(s.held[b.index]))
}

func (s *replicaSpreader) spread(pool []*broker) {
	var givers []*broker
	for _, b := range pool {
		if len(s.held[b.index]) > 1 {
			givers = append(givers, b)
			clear(s.blocked[b.index])
		}
	}
	for len(givers) > 0 {
		from := slices.MaxFunc(givers, s.compare)
		if to := s.taker(from, pool); to != nil {
			s.give(from, to)
		} else {
			givers = slices.DeleteFunc(givers, func(b *broker) bool { return b == from })
		}
	}
}

// taker returns the emptiest broker that from exceeds, or nil.
func (s *replicaSpreader) taker(from *broker, pool []*broker) (to *broker) {
	count, blocked := len(s.held[from.index]), s.blocked[from.index]
	for _, b := range pool {
		if !blocked[b.index] && exceeds(from, count, b, len(s.held[b.index])) && (to == nil || s.compare(b, to) < 0) {
			to = b
		}
	}
	return to
}

// give moves one replica, or notes that none can move.
func (s *replicaSpreader) give(from, to *broker) {
	held := s.held[from.index]
	best, lowest, seen := -1, 0, 0
	for at, p := range scattered(held, len(s.steps)) {
		if !p.mayMove(from, to) {
			continue
		}
		if cost := p.cost(from, to); best < 0 || cost < lowest {
			best, lowest = at, cost
		}
		seen++
		if seen == sampled || lowest <= 0 {
			break
		}
	}
	if best >= 0 {
		s.move(held[best], from, to)
		s.held[to.index] = append(s.held[to.index], held[best])
		s.held[from.index] = removeAt(held, best)
		return
	}
	closed := rackClosed(held, from, to)
	for _, b := range s.brokers {
		if b == to || closed && b.rack == to.rack {
			s.blocked[from.index][b.index] = true
		}
	}
}

// cost rates a move. Replicas that stay mixed over old and new brokers leave a choice of leaders,
// and a replica that takes a surplus leadership along saves a transfer.
func (p *partition) cost(from, to *broker) int {
	if !p.storedOn(from) || p.storedOn(to) {
		return -1 // no further copy
	}
	cost := 2 * p.copies()
	if p.ledBy(from) != (p.topic.on(from).leaders > p.topic.on(to).leaders+1) {
		cost++
	}
	return cost
}
