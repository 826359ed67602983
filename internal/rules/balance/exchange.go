package balance

import (
	"cmp"
	"math"
	"slices"
)

// An exchange shifts load between two brokers. Where a single move would spoil a count of
// replicas or leaders, a lighter partition moves the other way.
type exchange struct {
	*leveler
	from, to *broker
	returns  map[kind][]offer // what to could give back, ascending; nil until needed
}

// An offer is a partition that could move, with the load that it takes along.
type offer struct {
	*partition
	load float64
}

// Partitions of one kind can trade places without harm to any count.
type kind struct {
	topic *topic // nil: any that stays spread with one move
	class int
	leads bool
}

// exchange reports whether it has narrowed the gap between two brokers by enough to matter.
func (l *leveler) exchange(from, to *broker) bool {
	equal := (l.level(from) - l.level(to)) / (1/l.share(from) + 1/l.share(to))
	// Going far past the mean would move load that has to move again.
	least := Tolerance * l.target / 2
	wanted := min(equal, max(l.level(from)-l.target, least)*l.share(from), max(l.target-l.level(to), least)*l.share(to))

	offers := l.offers(from, to)
	if l.traffic { // the fewest moves; bytes cost the same in any order, and a fair sample keeps counts close
		slices.SortFunc(offers, func(a, b offer) int { return cmp.Compare(b.load, a.load) })
	}
	most := 1.5 * equal // twice would only reverse the gap
	if l.cautious {
		most = 1.2 * equal // or noise would admit a move that the last plan had just rejected
	}
	for _, limit := range [...]float64{wanted, equal, most} {
		x := exchange{leveler: l, from: from, to: to}
		start, shifted := len(l.steps), 0.0
		for _, try := range [...]func(offer, float64) float64{x.give, x.swap} {
			for _, o := range offers {
				if shifted < 0.8*wanted && o.load >= wanted/float64(10*len(offers)) && l.mayGive(o.partition, from, to) {
					shifted += try(o, limit-shifted)
				}
			}
		}
		if shifted >= wanted/10 {
			return true
		}
		l.undo(start)
	}
	return false
}

func (l *leveler) offers(from, to *broker) (all []offer) {
	for _, p := range scattered(from.held, 0) {
		if l.mayGive(p, from, to) {
			all = append(all, offer{p, l.amount(p, from)})
		}
	}
	return all
}

func (l *leveler) mayGive(p *partition, from, to *broker) bool {
	if !l.copies {
		return p.movable && p.ledBy(from) && slices.Contains(p.replicas, to) && p.mayLead(to)
	}
	if l.traffic && p.inLeaderRack(from) != p.inLeaderRack(to) {
		return false
	}
	return p.mayMove(from, to)
}

// kindOf disregards leadership for disk use, since leaders are spread after that.
func (x *exchange) kindOf(p *partition, holder *broker, t *topic) kind {
	return kind{t, p.class(), x.traffic && p.ledBy(holder)}
}

// keepsTopic reports whether p's topic stays spread if p alone moves.
func (x *exchange) keepsTopic(p *partition, from, to *broker) bool {
	if x.traffic && p.ledBy(from) && !p.leadersStaySpread(to) {
		return false
	}
	return !x.copies || p.topic.staysSpread(from, to, x.pool)
}

// keepsDisks reports whether disk use stays as even if a weight moves for the sake of traffic.
func (x *exchange) keepsDisks(weight int64) bool {
	gap := diskUse.level(x.from) - diskUse.level(x.to)
	shift := float64(weight)/float64(x.from.share) + float64(weight)/float64(x.to.share)
	return !x.traffic || !x.copies || math.Abs(gap-shift) <= max(math.Abs(gap), x.diskSlack)
}

// give moves the offer alone if that shifts at most limit, and returns the load shifted.
func (x *exchange) give(o offer, limit float64) float64 {
	if x.traffic && o.ledBy(x.from) && x.from.leaders[o.class()] <= x.to.leaders[o.class()] {
		return 0
	}
	if o.load > limit || !x.keepsTopic(o.partition, x.from, x.to) || !x.keepsDisks(o.weight) {
		return 0
	}
	x.move(o.partition, x.from, x.to)
	return o.load
}

// swap is give with a lighter partition in return.
func (x *exchange) swap(o offer, limit float64) float64 {
	if x.returns == nil {
		x.listReturns()
	}
	shifted := x.swapWithin(x.kindOf(o.partition, x.from, o.topic), o, limit)
	if shifted == 0 && x.keepsTopic(o.partition, x.from, x.to) {
		shifted = x.swapWithin(x.kindOf(o.partition, x.from, nil), o, limit)
	}
	return shifted
}

func (x *exchange) swapWithin(k kind, o offer, limit float64) float64 {
	const maxTries = 32
	returns := x.returns[k]
	first, _ := slices.BinarySearchFunc(returns, o.load-limit, func(o offer, load float64) int { return cmp.Compare(o.load, load) })
	for at := first; at < min(len(returns), first+maxTries); at++ {
		back := returns[at]
		if back.load > o.load*3/4 { // not worth two moves
			break
		}
		if !x.mayGive(back.partition, x.to, x.from) || !x.keepsDisks(o.weight-back.weight) ||
			back.topic != o.topic && !x.keepsTopic(back.partition, x.to, x.from) {
			continue
		}
		x.move(o.partition, x.from, x.to)
		x.move(back.partition, x.to, x.from)
		x.returns[k] = slices.Delete(returns, at, at+1)
		return o.load - back.load
	}
	return 0
}

func (x *exchange) listReturns() {
	x.returns = map[kind][]offer{}
	offers := x.offers(x.to, x.from)
	slices.SortFunc(offers, func(a, b offer) int { return cmp.Compare(a.load, b.load) })
	for _, o := range offers {
		k := x.kindOf(o.partition, x.to, o.topic)
		if len(o.topic.partitions) > 1 {
			x.returns[k] = append(x.returns[k], o)
		}
		if x.keepsTopic(o.partition, x.to, x.from) {
			k.topic = nil
			x.returns[k] = append(x.returns[k], o)
		}
	}
}
