package audit

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// canHoldCopies reports whether b, which may be away, has a disk that takes copies.
func canHoldCopies(b *coord.Broker) bool { return b.Epoch != 0 && !b.Lost() }

// A reluctance ranks the targets. Any but a willing one is used only while no target before it is in sync.
type reluctance int

const (
	willing reluctance = iota
	avoided            // drained or demoted
	distant            // a witness
	away               // probably down, but without a controller the metadata does not show its return
)

func reluctanceOf(image *coord.Image, b *coord.Broker) reluctance {
	switch {
	case !b.Active():
		return away
	case b.Witness():
		return distant
	case b.Draining || b.Leaving || !image.Demotion(b.Node).IsZero():
		return avoided
	}
	return willing
}

// spread picks the targets in order of preference, each from the rack that has the fewest copies so far.
// Reluctant brokers fill the places that are left.
func spread(all []*coord.Broker, self wire.NodeID, ownRack string, reluctanceOf func(*coord.Broker) reluctance) (nodes []wire.NodeID) {
	others := slices.DeleteFunc(slices.Clone(all), func(b *coord.Broker) bool { return b.Node == self || !canHoldCopies(b) })
	// Each broker has an order of its own, or all would choose the first of a rack.
	rank := func(b *coord.Broker) uint64 { return rand.NewPCG(uint64(self), uint64(b.Node)).Uint64() }
	slices.SortFunc(others, func(a, b *coord.Broker) int { return cmp.Compare(rank(a), rank(b)) })
	copies := map[string]int{ownRack: 1}
	cost := func(b *coord.Broker) int { return int(reluctanceOf(b))*(maxTargets+1) + copies[b.Rack] }
	for len(others) > 0 && len(nodes) < maxTargets {
		best := slices.MinFunc(others, func(a, b *coord.Broker) int { return cmp.Compare(cost(a), cost(b)) })
		others = slices.DeleteFunc(others, func(b *coord.Broker) bool { return b == best })
		copies[best.Rack]++
		nodes = append(nodes, best.Node)
	}
	return nodes
}

func hasOthers(image *coord.Image, self wire.NodeID) bool {
	return slices.ContainsFunc(image.Brokers(), func(b *coord.Broker) bool { return b.Node != self && !b.Lost() })
}

func (s *copySender) choose(image *coord.Image, self wire.NodeID) {
	if s.closed || s.image != nil && image.Version() <= s.image.Version() {
		return
	}
	old := s.targets
	s.image, s.targets = image, nil
	s.alone = s.alone || !hasOthers(image, self)
	rank := func(b *coord.Broker) reluctance { return reluctanceOf(image, b) }
	for _, node := range spread(image.Brokers(), self, image.Rack(self), rank) {
		b := image.Broker(node)
		unchanged := func(to *copyTarget) bool {
			return to.node == node && to.epoch == b.Epoch && to.reluctance == rank(b)
		}
		if i := slices.IndexFunc(old, unchanged); i >= 0 {
			s.targets = append(s.targets, old[i])
		} else {
			s.targets = append(s.targets, &copyTarget{node: node, epoch: b.Epoch, reluctance: rank(b),
				probe: s.alone, sentAt: -probeInterval, sizes: map[*eventLog]int64{}})
		}
	}
}

// inUse returns the first targets, as many as it takes to have wantedCopies in sync.
func (s *copySender) inUse() (_ []*copyTarget, inSync int) {
	for i, to := range s.targets {
		if to.reluctance != willing && inSync > 0 {
			return s.targets[:i], inSync
		}
		if to.err == nil {
			inSync++
		}
		if inSync == wantedCopies {
			return s.targets[:i+1], inSync
		}
	}
	return s.targets, inSync
}
