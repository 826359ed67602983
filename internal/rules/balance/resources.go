package balance

import (
	"cmp"
	"math"
	"slices"
)

const (
	// Tolerance is the difference between two brokers or directories that is not worth a move, as a
	// fraction of the mean.
	Tolerance = 0.05

	// minTraffic is the least change, in bytes per second, that is worth starting a rebalance for.
	minTraffic = 1 << 20

	// maxFruitless bounds the partitions that are examined in vain for one broker.
	maxFruitless = 4096
)

// A resource is a measured load, and the means to shift it.
type resource struct {
	traffic bool // or else bytes on disk
	copies  bool // replicas move, and not only leadership

	// Some broker's load must change by the fraction gain. A plan that moves something anyway
	// accepts addedGain, so that the next one is not just short of the threshold.
	gain, addedGain float64
}

var (
	diskUse           = resource{copies: true, gain: 0.1, addedGain: 0.03}
	trafficByLeaders  = resource{traffic: true, gain: 0.2, addedGain: 0.03}
	trafficByReplicas = resource{traffic: true, copies: true, gain: 0.3, addedGain: 0.12}
)

func (r resource) share(b *broker) float64 {
	if r.traffic {
		return 1
	}
	return float64(b.share)
}

// level returns the load that is to be equal among brokers.
func (r resource) level(b *broker) float64 {
	if r.traffic {
		return float64(b.traffic)
	}
	return float64(b.weight) / float64(b.share)
}

func (r resource) mean(pool []*broker) float64 {
	var load, shares float64
	for _, b := range pool {
		load += r.level(b) * r.share(b)
		shares += r.share(b)
	}
	return load / shares
}

// amount returns the load that leaves b with p.
func (r resource) amount(p *partition, b *broker) float64 {
	switch {
	case !r.traffic:
		return float64(p.weight)
	case !r.copies:
		return float64(p.sent())
	case p.ledBy(b):
		return float64(p.In + p.sent())
	}
	return float64(p.In)
}

// levels returns the level of each item, ascending.
func levels[T any](items []T, level func(T) float64) (all []float64) {
	for _, item := range items {
		all = append(all, level(item))
	}
	slices.Sort(all)
	return all
}

// gains reports whether some level has changed by at least floor, and by a fraction of itself and
// of the mean. Levels are compared by rank, since two brokers that trade places gain nothing.
func gains(before, after []float64, mean, fraction, floor float64) bool {
	for n := range before {
		if math.Abs(before[n]-after[n]) >= max(floor, fraction*max(mean, before[n])) {
			return true
		}
	}
	return false
}

// even levels a resource in each pool where that gains enough.
func (c *cluster) even(r resource) {
	for _, pool := range c.pools {
		start, gain, floor := len(c.steps), r.gain, 0.0
		if start > 0 {
			gain = r.addedGain
		}
		if r.traffic {
			floor = minTraffic * gain / r.gain
		}
		l := leveler{cluster: c, resource: r, pool: pool, target: r.mean(pool), diskSlack: Tolerance * diskUse.mean(pool)}
		l.cautious = r.traffic && start == 0
		before := levels(pool, r.level)
		if before[len(pool)-1]-before[0] <= max(floor, gain*l.target) {
			continue
		}
		for range maxRounds {
			if !l.sweep() {
				break
			}
		}
		after := levels(pool, r.level)
		if l.cautious { // only relief counts
			for n := range after {
				after[n] = min(after[n], before[n])
			}
		}
		if !gains(before, after, l.target, gain, floor) {
			c.undo(start)
		}
	}
}

// A leveler evens out one resource in one pool.
type leveler struct {
	*cluster
	resource
	pool      []*broker
	target    float64 // the mean level
	diskSlack float64 // the tolerance, as a level of disk use
	cautious  bool    // traffic alone would start this rebalance, and may be noise
}

// sweep relieves the fullest broker until none can be, and reports whether anything moved.
// Each exchange lowers the sum of the squared loads, so it ends.
func (l *leveler) sweep() bool {
	byLevel := func(a, b *broker) int { return cmp.Compare(l.level(a), l.level(b)) }
	start, givers, takers := len(l.steps), slices.Clone(l.pool), slices.Clone(l.pool)
	closed := map[[2]int]bool{} // by broker.index and the rack that it would give to
	for len(givers) > 0 {
		from := slices.MaxFunc(givers, byLevel)
		slices.SortStableFunc(takers, byLevel)
		if !l.relieve(from, takers, closed) {
			givers = slices.DeleteFunc(givers, func(b *broker) bool { return b == from })
		}
	}
	return len(l.steps) > start
}

func (l *leveler) relieve(from *broker, takers []*broker, closed map[[2]int]bool) bool {
	examined := 0
	for _, to := range takers {
		if l.level(from)-l.level(to) <= Tolerance*l.target || examined > max(maxFruitless, len(from.held)) {
			break
		}
		route := [2]int{from.index, to.rack}
		if _, known := closed[route]; !known {
			closed[route] = l.copies && rackClosed(from.held, from, to)
		}
		if closed[route] || l.copies && to.free < MinWeight {
			continue
		}
		if l.exchange(from, to) {
			return true
		}
		examined += len(from.held)
	}
	return false
}
