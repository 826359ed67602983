package group

import "github.com/teralog/teralog/wire"

// Snapshot calls visit for each lasting group of a shard that wanted accepts, with its committed
// offsets in the order of their partitions. All calls show one moment, and come before done.
// A commit counts from its arrival, whether or not it is replicated yet.
func (c *Coordinator) Snapshot(
	n int32, wanted func(group string) bool, visit func(group string, offsets []wire.GroupOffset), done func(error),
) {
	c.runtime.DoAt(n, func(s *machine) {
		for _, g := range sortedValues(s.groups) {
			if g.temporary || !wanted(g.name) {
				continue
			}
			offsets := make([]wire.GroupOffset, 0, len(g.offsets))
			for _, id := range sortedIDs(g.offsets) {
				o := g.offsets[id]
				offsets = append(offsets, wire.GroupOffset{ID: id, Offset: max(o.next, -1), Metadata: o.metadata})
			}
			visit(g.name, offsets)
		}
		done(nil)
	}, done)
}
