package group

import "github.com/teralog/teralog/wire"

// Snapshot calls visit for each lasting group of a shard that wanted accepts, with its committed
// offsets in the order of their partitions. All calls show one moment, and come before done.
// A commit counts from its arrival, whether or not it is replicated yet. visit may keep the offsets, but not change them.
func (c *Coordinator) Snapshot(
	n int32, wanted func(group string) bool, visit func(group string, offsets []wire.GroupOffset), done func(error),
) {
	c.runtime.DoAt(n, func(s *machine) {
		for _, g := range sortedValues(s.groups) {
			if g.temporary || !wanted(g.name) {
				continue
			}
			if g.snapshot == nil { // it is kept, since transactions wait for a cut's snapshot
				g.snapshot = sortedOffsets(g.offsets)
			}
			visit(g.name, g.snapshot)
		}
		done(nil)
	}, done)
}

func sortedOffsets(offsets map[wire.PartitionID]offset) []wire.GroupOffset {
	all := make([]wire.GroupOffset, 0, len(offsets))
	for _, id := range sortedIDs(offsets) {
		o := offsets[id]
		all = append(all, wire.GroupOffset{ID: id, Offset: max(o.next, -1), Metadata: o.wholeMetadata()})
	}
	return all
}
