package balance

import (
	"cmp"
	"slices"
)

// tolerance is the difference between two bins that is not worth a move, as a
// fraction of the mean.
const tolerance = 0.1

// A bin is what a broker or a directory holds in the plan.
type bin struct {
	partitions []*partition
	weight     int64
	incoming   int64 // weight that the plan adds
}

func (b *bin) contents() *bin { return b }

func (b *bin) add(p *partition) {
	b.partitions = append(b.partitions, p)
	b.weight += p.weight
}

func (b *bin) transfer(p *partition, to *bin) {
	at := slices.Index(b.partitions, p)
	b.partitions = slices.Delete(b.partitions, at, at+1)
	b.weight -= p.weight
	to.add(p)
	p.moves++
	to.incoming += p.weight
}

// even moves partitions from full bins to empty ones. Each move lowers the sum of
// the squared weights, so it ends.
func even[B interface{ contents() *bin }](bins []B, allowed func(p *partition, from, to B) bool, move func(p *partition, from, to B)) {
	weight := func(b B) int64 { return b.contents().weight }
	var slack float64
	for _, b := range bins {
		slack += tolerance * float64(weight(b)) / float64(len(bins))
	}
	bins = slices.Clone(bins)
	step := func() bool {
		slices.SortStableFunc(bins, func(a, b B) int { return cmp.Compare(weight(a), weight(b)) })
		for _, from := range slices.Backward(bins) {
			for _, to := range bins {
				gap := weight(from) - weight(to)
				if float64(gap) <= slack {
					break
				}
				if p := from.contents().closest(gap, func(p *partition) bool { return allowed(p, from, to) }); p != nil {
					move(p, from, to)
					return true
				}
			}
		}
		return false
	}
	for step() {
	}
}

// closest returns the partition whose move narrows a gap the most, or nil if no
// move is worth its cost: one that nearly reverses the gap, or one so small that
// moving all such partitions would hardly show.
func (b *bin) closest(gap int64, allowed func(*partition) bool) (best *partition) {
	var useful, most int64
	for _, p := range b.partitions {
		if !p.movable || p.weight > gap*3/4 || !allowed(p) {
			continue
		}
		useful += p.weight
		// Partitions that have not moved yet are favoured: replicas that stay mixed
		// over old and new brokers leave a choice of leaders.
		if gain := min(p.weight, gap-p.weight) / int64(1+3*p.moves); gain > most {
			best, most = p, gain
		}
	}
	if float64(useful) < tolerance*float64(gap) {
		return nil
	}
	return best
}
