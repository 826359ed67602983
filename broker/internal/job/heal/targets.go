package heal

import (
	"cmp"
	"math"
	"slices"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/placement"
	"github.com/teralog/teralog/wire"
)

// targets chooses the replicas and preferred leaders of one round, and counts its choices.
type targets struct {
	*plan
	shares map[wire.NodeID]int
	gained map[wire.NodeID]int // leaderships, of any topic

	topic             *coord.Topic
	replicas, leaders map[wire.NodeID]int // of that topic
}

func newTargets(p *plan) *targets {
	t := &targets{plan: p, shares: map[wire.NodeID]int{}, gained: map[wire.NodeID]int{}}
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
// The caller passes the partitions of a topic one after the other.
func (t *targets) choose(id wire.PartitionID, candidates []*coord.Broker) (replicas []wire.NodeID, to wire.NodeID) {
	if t.topic == nil || t.topic.ID != id.Topic {
		t.count(t.image.TopicByID(id.Topic))
	}
	old, from, rack := t.image.Partition(id).Assigned(), t.source(id), t.topic.Config.LeaderRack
	replicas = t.replace(old, from, candidates, rack, t.replicaRank)
	to = replicas[len(replicas)-1]
	t.replicas[from]--
	t.replicas[to]++
	if from == old[0] {
		placement.Lead(replicas, func(n wire.NodeID) bool { return rack != "" && t.image.Rack(n) == rack }, t.leaderRank)
		t.leaders[from]--
		t.leaders[replicas[0]]++
		t.gained[replicas[0]]++
	}
	return replicas, to
}

func (t *targets) count(topic *coord.Topic) {
	t.topic, t.replicas, t.leaders = topic, map[wire.NodeID]int{}, map[wire.NodeID]int{}
	for _, state := range topic.States {
		t.leaders[state.Assigned()[0]]++
		for _, node := range state.Assigned() {
			t.replicas[node]++
		}
	}
}

func (t *targets) replicaRank(b *coord.Broker) uint64 {
	return placement.Rank(t.replicas[b.Node], t.load(b), t.shares[b.Node])
}

func (t *targets) leaderRank(node wire.NodeID) uint64 {
	if !slices.Contains(t.hosts, t.image.Broker(node)) {
		return math.MaxUint64
	}
	return placement.Rank(t.leaders[node], t.image.Load(node).Preferred+t.gained[node], placement.FullShare)
}
