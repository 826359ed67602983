package group

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A member leaves a partition only once it has no lock there. If the partition's leader is replaced, clients
// drop their acknowledgements, and only the same member may get the records again, since it may still be
// working on them. A member fetches only its assigned partitions, so the keys would otherwise wait until the locks
// run out. Java's client also drops acknowledgements for a partition that it has lost.
//
// A busy member always has locks. So the response to a save names the holders that are leaving the partition,
// and the leader gives them no new records. It stores each lock before it sends the record. Hence a member that has
// no stored lock in a partition that it is leaving will get no record there.

// leavingHurry is how long a member that has begun to leave partitions sends frequent heartbeats.
// A lock that lasts longer belongs to a slow job, whose end need not be noticed at once.
const leavingHurry = 3 * time.Second

// A lockIndex says where a member may have locks. It can be stale after a seek or a loss, but misses no lock.
type lockIndex struct {
	holders    map[wire.PartitionID][]uint64        // of the latest state
	partitions map[uint64]map[wire.PartitionID]bool // by holder
}

// set replaces the holders of a partition.
func (x *lockIndex) set(id wire.PartitionID, holders []uint64) {
	old := x.holders[id]
	if slices.Equal(old, holders) {
		return
	}
	for _, h := range old {
		delete(x.partitions[h], id)
	}
	for _, h := range holders {
		if x.partitions[h] == nil {
			x.partitions[h] = map[wire.PartitionID]bool{}
		}
		x.partitions[h][id] = true
	}
	for _, h := range old {
		if len(x.partitions[h]) == 0 {
			delete(x.partitions, h)
		}
	}
	if len(holders) == 0 {
		delete(x.holders, id)
	} else {
		x.holders[id] = holders
	}
}

// holdersOf returns the members with locks in a partition's stored state, or in a state that a transaction has staged.
func (g *shareGroup) holdersOf(id wire.PartitionID) (members []uint64) {
	holders := state.Holders(g.offsets[id].metadata)
	for _, p := range g.pending[id] {
		holders = append(holders, state.Holders(p.metadata)...)
	}
	for _, h := range holders {
		members = append(members, h.Member)
	}
	slices.Sort(members)
	return slices.Compact(members)
}

// indexLocks builds g.locks if it is missing.
func (g *shareGroup) indexLocks() {
	if g.locks != nil {
		return
	}
	g.locks = &lockIndex{map[wire.PartitionID][]uint64{}, map[uint64]map[wire.PartitionID]bool{}}
	for id := range g.offsets {
		g.locks.set(id, g.holdersOf(id))
	}
}

// noteState follows the storing or staging of a partition's state. It returns the holders that are to get no more
// records of the partition. Before a member's first heartbeat to this coordinator, its partitions are not known.
// With only one leader, each member has all partitions, or is about to get them.
func (g *shareGroup) noteState(id wire.PartitionID) (leaving []uint64) {
	if g.locks == nil {
		return nil
	}
	holders, source := g.holdersOf(id), g.subscribedSource(id)
	g.locks.set(id, holders)
	for _, h := range holders {
		s := g.seats[h]
		if s != nil && s.sentVersion > 0 && len(s.pool.loads) > 1 && source.Topic != 0 && !hasPartition(s.target, source) {
			leaving = append(leaving, h)
		}
	}
	return leaving
}

// subscribedSource is sourceOf for the partitions in g.layouts. It is zero for any other partition.
func (g *shareGroup) subscribedSource(id wire.PartitionID) wire.PartitionID {
	name := g.shard.config.Cluster.TopicByID(id.Topic).Name
	source := g.layouts[name]
	if source.ID != id.Topic {
		source = shareLayout{}
		for _, l := range g.layouts {
			if wire.RetryTopic(g.name, l.Name) == name {
				source = l
			}
		}
	}
	if int(id.Partition) >= source.Partitions {
		return wire.PartitionID{}
	}
	return wire.PartitionID{Topic: source.ID, Partition: id.Partition}
}

// findLeaving returns the partitions outside s.target where the member has locks, in ascending order.
func (g *shareGroup) findLeaving(s *seat) []wire.PartitionID {
	if mem.Mutant("member leaves a partition with locks") {
		return nil
	}
	g.indexLocks()
	leaving := map[wire.PartitionID]bool{}
	for id := range g.locks.partitions[s.holder] {
		source := g.subscribedSource(id)
		if source.Topic != 0 && !hasPartition(s.target, source) && slices.Contains(g.holdersOf(id), s.holder) {
			leaving[source] = true
		}
	}
	return sortedIDs(leaving)
}

// withLeaving returns s.target together with the subscribed partitions that the member is leaving.
func (g *shareGroup) withLeaving(s *seat) (topics []wire.GroupTopic) {
	if len(s.leaving) == 0 {
		return s.target
	}
	leaving := map[wire.TopicID][]int32{}
	for _, id := range s.leaving {
		leaving[id.Topic] = append(leaving[id.Topic], id.Partition)
	}
	for _, name := range s.pool.topics {
		id := g.layouts[name].ID
		if numbers := slices.Concat(partitionsOf(s.target, id), leaving[id]); len(numbers) > 0 {
			slices.Sort(numbers)
			topics = append(topics, wire.GroupTopic{Name: name, ID: id, Partitions: numbers})
		}
	}
	return topics
}

// partitionsOf returns an assignment's partitions of one topic, in ascending order.
func partitionsOf(assignment []wire.GroupTopic, topic wire.TopicID) []int32 {
	if i := slices.IndexFunc(assignment, func(t wire.GroupTopic) bool { return t.ID == topic }); i >= 0 {
		return assignment[i].Partitions
	}
	return nil
}

func hasPartition(assignment []wire.GroupTopic, id wire.PartitionID) bool {
	_, found := slices.BinarySearch(partitionsOf(assignment, id.Topic), id.Partition)
	return found
}
