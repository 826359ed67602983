package group

import (
	"maps"
	"math"
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A group that reads a topic gets offset 0 in each partition that is added to it. Without an offset, a
// consumer would follow its reset rule, and "latest" skips what was written before it noticed the
// partition. Share groups have their own rule; see addPartitions.

// followGrowths serves the topics that have grown since the last call. It precedes each request,
// so a group that begins to read afterwards gets no offset.
func (s *machine) followGrowths() {
	old, image := s.grown, s.config.Image()
	if old == nil || old == image {
		return
	}
	s.grown = image
	for before, after := range image.TopicChanges(old) {
		if before == nil || after == nil || len(after.States) <= len(before.States) {
			continue
		}
		for _, g := range s.readersAndSubscribers(after) {
			g.startAdded(after, len(before.States))
		}
	}
}

// readersAndSubscribers returns the groups that have an offset in t or a member that subscribes to it.
func (s *machine) readersAndSubscribers(t *coord.Topic) []*group {
	found := map[string]*group{}
	for g := range s.readers[t.ID] {
		found[g.name] = g
	}
	// The sampler's index may be out of date for the groups that are awake.
	for _, g := range slices.AppendSeq(slices.Collect(maps.Keys(s.sampler.subscribers[t.Name])), maps.Values(s.sampler.awake)) {
		for _, m := range g.members {
			if m.base().subscribes(t.Name) {
				found[g.name] = g
				break
			}
		}
	}
	return sortedValues(found)
}

// catchUpGrowths serves the growths that no earlier coordinator has seen. A group that has just been loaded
// read a topic before it grew if one of its offsets is older, or if its assignment ends at the old partitions.
func (g *group) catchUpGrowths(image *coord.Image) {
	first := map[wire.TopicID]int{} // the first partition that was added
	note := func(t *coord.Topic, readBefore func(wire.Growth) bool) {
		if t == nil {
			return
		}
		if i := slices.IndexFunc(t.Growths, readBefore); i >= 0 {
			if n, old := len(t.Growths[i].Epochs), first[t.ID]; old == 0 || n < old {
				first[t.ID] = n
			}
		}
	}
	for id, o := range g.offsets {
		note(image.TopicByID(id.Topic), func(growth wire.Growth) bool { return o.predates(growth, id.Partition) })
	}
	for id, width := range g.assignedWidths() {
		note(image.TopicByID(id), func(growth wire.Growth) bool { return len(growth.Epochs) == width })
	}
	for _, id := range slices.Sorted(maps.Keys(first)) {
		g.startAdded(image.TopicByID(id), first[id])
	}
}

// predates reports whether o, an offset in a partition, is known to have been stored before a growth.
func (o offset) predates(growth wire.Growth, partition int32) bool {
	if o.asOf == wire.NoEpoch || growth.Precedes(partition, o.asOf) {
		return false
	}
	return growth.Epochs[partition] != math.MaxInt32 // a fence that a mirror's copy has not reached dates nothing
}

// assignedWidths returns, by topic, the partition after the last one that a member holds.
func (g *group) assignedWidths() map[wire.TopicID]int {
	widths := map[wire.TopicID]int{}
	for _, m := range g.members {
		stored := m.stored()
		topics := stored.grants.list(true)
		if g.protocolType == consumerProtocol {
			topics = assignedPartitions(stored.assignment, g.shard.config.Cluster)
		}
		for _, t := range topics {
			for _, n := range t.Partitions {
				widths[t.ID] = max(widths[t.ID], int(n)+1)
			}
		}
	}
	return widths
}

// startAdded stores offset 0 in the partitions of t from first on that have no offset.
func (g *group) startAdded(t *coord.Topic, first int) {
	mirrored := t.Config.Mirror >= coord.MirrorTarget && g.protocolType == "" // its source decides
	if g.isShare() || mirrored {
		return
	}
	// The newest time of a commit makes the offsets no sign of life.
	var newest int64
	for n := range int32(first) {
		newest = max(newest, g.offsets[wire.PartitionID{Topic: t.ID, Partition: n}].time)
	}
	var records []shard.Record
	missing, _ := g.missingOffsets(t.ID)
	for _, start := range missing {
		if int(start.ID.Partition) < first || g.checkOffsets([]wire.GroupOffset{start}, false) != nil {
			continue // health reports a limit
		}
		o := g.shard.newOffset(start, wire.CommitOrder{})
		if newest > 0 {
			o.time = newest
		}
		records = append(records, g.store(start.ID, o)...)
	}
	g.shard.appendAll(records)
}
