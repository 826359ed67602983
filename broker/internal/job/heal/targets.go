package heal

import (
	"cmp"
	"math"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/rules/balance"
	"github.com/teralog/teralog/internal/rules/placement"
	"github.com/teralog/teralog/wire"
)

// targets chooses the replicas and preferred leaders of one round, and counts its choices.
type targets struct {
	*plan
	shares map[wire.NodeID]int
	gained map[wire.NodeID]int // leaderships, of any topic
	loads  loads
	topics map[wire.TopicID]topicCounts
}

type topicCounts struct{ replicas, leaders map[wire.NodeID]int }

func newTargets(p *plan) *targets {
	t := &targets{
		plan: p, loads: newLoads(p),
		shares: map[wire.NodeID]int{}, gained: map[wire.NodeID]int{}, topics: map[wire.TopicID]topicCounts{},
	}
	var capacities []int64
	for _, b := range p.hosts {
		capacities = append(capacities, cmp.Or(p.capacity[b.Node], -1))
	}
	for n, share := range placement.Shares(capacities) {
		t.shares[p.hosts[n].Node] = share
	}
	return t
}

// choose returns the new replicas of a partition, and the candidate among them.
func (t *targets) choose(id wire.PartitionID, candidates []*coord.Broker) (replicas []wire.NodeID, to wire.NodeID) {
	old, from := t.image.Partition(id).Assigned(), t.source(id)
	counts, rack := t.counts(id.Topic), t.image.TopicByID(id.Topic).Config.LeaderRack
	replicas = t.replace(old, from, candidates, rack, func(equals []*coord.Broker) *coord.Broker { return t.pick(id, equals) })
	to = replicas[len(replicas)-1]
	counts.replicas[from]--
	counts.replicas[to]++
	t.loads.incoming[to] += t.bytes[id]
	t.loads.addTraffic(old, t.rates[id], -1)
	if from == old[0] {
		// Lead takes the first among equals.
		slices.SortStableFunc(replicas, func(a, b wire.NodeID) int { return cmp.Compare(t.loads.traffic[a], t.loads.traffic[b]) })
		inRack := func(n wire.NodeID) bool { return rack != "" && t.image.Rack(n) == rack }
		placement.Lead(replicas, inRack, func(n wire.NodeID) uint64 { return t.leaderRank(counts, n) })
		counts.leaders[from]--
		counts.leaders[replicas[0]]++
		t.gained[replicas[0]]++
	}
	t.loads.addTraffic(replicas, t.rates[id], 1)
	return replicas, to
}

// pick narrows the candidates by the goals of a rebalance: the topic's replicas, disk use and
// traffic. It skips a goal that lacks a measurement. The number of all replicas decides the rest.
func (t *targets) pick(id wire.PartitionID, candidates []*coord.Broker) *coord.Broker {
	replicas := t.counts(id.Topic).replicas
	candidates = lowest(candidates, func(b *coord.Broker) uint64 { return placement.Rank(replicas[b.Node], 0, t.shares[b.Node]) })
	if !slices.ContainsFunc(candidates, t.silent) {
		candidates = nearLowest(candidates, func(b *coord.Broker) int64 {
			bytes := t.stored[b.Node] + t.loads.incoming[b.Node] + t.bytes[id] + int64(t.load(b))*balance.MinWeight
			return bytes * placement.FullShare / int64(t.shares[b.Node])
		})
	}
	if t.rates[id] != (balance.Rate{}) { // or all idle partitions would go to one broker
		candidates = nearLowest(candidates, func(b *coord.Broker) int64 { return t.loads.traffic[b.Node] })
	}
	return lowest(candidates, func(b *coord.Broker) uint64 { return placement.Rank(0, t.load(b), t.shares[b.Node]) })[0]
}

func (t *targets) counts(id wire.TopicID) topicCounts {
	if c, known := t.topics[id]; known {
		return c
	}
	c := topicCounts{map[wire.NodeID]int{}, map[wire.NodeID]int{}}
	for _, state := range t.image.TopicByID(id).States {
		c.leaders[state.Assigned()[0]]++
		for _, node := range state.Assigned() {
			c.replicas[node]++
		}
	}
	t.topics[id] = c
	return c
}

func (t *targets) leaderRank(counts topicCounts, node wire.NodeID) uint64 {
	if !slices.Contains(t.hosts, t.image.Broker(node)) {
		return math.MaxUint64
	}
	return placement.Rank(counts.leaders[node], t.image.Load(node).Preferred+t.gained[node], placement.FullShare)
}

// lowest returns the brokers with the lowest level, in their order. brokers is not empty.
func lowest[L cmp.Ordered](brokers []*coord.Broker, level func(*coord.Broker) L) []*coord.Broker {
	least := level(slices.MinFunc(brokers, func(a, b *coord.Broker) int { return cmp.Compare(level(a), level(b)) }))
	return slices.DeleteFunc(slices.Clone(brokers), func(b *coord.Broker) bool { return level(b) > least })
}

// nearLowest is lowest for a measured level, in which no two brokers are exactly equal.
func nearLowest(brokers []*coord.Broker, level func(*coord.Broker) int64) []*coord.Broker {
	limit := int64(float64(level(lowest(brokers, level)[0])) * (1 + balance.Tolerance))
	return lowest(brokers, func(b *coord.Broker) int64 { return max(level(b), limit) })
}
