package heal

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// A broker must have been available this long before it gets a vote, or replicas, for its rack.
	voteDelay    = 3 * time.Second
	replicaDelay = 15 * time.Second
	// spreadInterval separates the searches for displaced partitions.
	spreadInterval = 5 * time.Second
)

// uptimes holds since when each of some brokers has been unchanged in the metadata.
type uptimes map[*coord.Broker]time.Duration

func (u uptimes) observe(brokers []*coord.Broker, now time.Duration) {
	maps.DeleteFunc(u, func(b *coord.Broker, _ time.Duration) bool { return !slices.Contains(brokers, b) })
	for _, b := range brokers {
		if _, known := u[b]; !known {
			u[b] = now
		}
	}
}

// since returns the brokers with a rack that have been available from that time on, ascending.
func (u uptimes) since(at time.Duration) (steady []*coord.Broker) {
	for b, since := range u {
		if since <= at && b.Rack != "" {
			steady = append(steady, b)
		}
	}
	slices.SortFunc(steady, func(a, b *coord.Broker) int { return cmp.Compare(a.Node, b.Node) })
	return steady
}

// byRack counts nodes by rack.
func byRack(image *coord.Image, nodes []wire.NodeID) map[string]int {
	racks := map[string]int{}
	for _, node := range nodes {
		racks[image.Rack(node)]++
	}
	return racks
}

// surplus returns the last of the nodes, other than keep, in the rack that has the most of them.
// It returns wire.NoNode if no two share a rack.
func surplus(image *coord.Image, nodes []wire.NodeID, keep wire.NodeID) wire.NodeID {
	racks, found, most := byRack(image, nodes), wire.NoNode, 2
	for _, node := range nodes {
		if rack := image.Rack(node); rack != "" && node != keep && racks[rack] >= most {
			found, most = node, racks[rack]
		}
	}
	return found
}

// spreads reports whether nodes would share fewer racks with to in the place of from.
func spreads(image *coord.Image, nodes []wire.NodeID, from wire.NodeID, to *coord.Broker) bool {
	racks := byRack(image, nodes)
	return from != wire.NoNode && !slices.Contains(nodes, to.Node) && racks[to.Rack]+1 < racks[image.Rack(from)]
}

// spreadVoters returns the voters to change to, or nil. It waits until all of them run.
func (p *plan) spreadVoters(current []wire.NodeID, controller wire.NodeID) []wire.NodeID {
	unsettled := func(n wire.NodeID) bool { return !p.image.Broker(n).Active() || p.image.Broker(n).Leaving }
	if p.image.VotersChosen() || len(current) < 3 || slices.ContainsFunc(current, unsettled) || mem.Mutant("voters stay in one rack") {
		return nil
	}
	from := surplus(p.image, current, controller)
	candidates := slices.DeleteFunc(slices.Clone(p.hosts), func(b *coord.Broker) bool { return !spreads(p.image, current, from, b) })
	if len(candidates) == 0 {
		return nil
	}
	if len(current)%2 == 0 { // of 2+2, an exchange would leave one rack with half of the votes
		from = wire.NoNode
	}
	return p.replace(current, from, candidates, "", p.pickVoter)
}

// classifyDisplaced is classify for a round without a broker to replace.
func (p *plan) classifyDisplaced(id wire.PartitionID, state *coord.Partition) {
	switch {
	case len(state.Adding) > 0:
		p.moving++
	case !state.Displaced || state.Moving() || state.UnderReplicated() || mem.Mutant("replicas stay displaced"):
	case len(p.wanted) < maxMeasured && len(p.candidates(id)) > 0:
		p.wanted = append(p.wanted, id)
	}
}
