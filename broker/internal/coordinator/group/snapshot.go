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
			if !g.temporary && wanted(g.name) {
				visit(g.name, snapshotOf(g))
			}
		}
		done(nil)
	}, done)
}

// snapshotOf sorts only after a change, since transactions wait while a cut takes its snapshot.
func snapshotOf(g *group) []wire.GroupOffset {
	if g.snapshot == nil {
		g.snapshot = make([]wire.GroupOffset, 0, len(g.offsets))
		for _, id := range sortedIDs(g.offsets) {
			o := g.offsets[id]
			g.snapshot = append(g.snapshot, wire.GroupOffset{ID: id, Offset: max(o.next, -1), Metadata: o.metadata})
		}
	}
	return g.snapshot
}
