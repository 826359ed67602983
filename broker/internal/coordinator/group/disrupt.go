package group

import "github.com/teralog/teralog/wire"

// Disrupt injects a rebalance into a stable group. Members are asked to release all
// their partitions, or with expire are removed as if their sessions had ended. The
// group has recovered once it settles in a generation above the one that done gets.
func (c *Coordinator) Disrupt(name string, expire bool, done func(generation int32, err error)) {
	c.inGroup(name, failure(done), func(g *group) error {
		if g.state != wire.GroupStable {
			return errRebalancing
		}
		if g.isShare() && !expire {
			return wire.Errorf(wire.CodeInvalidRequest, "the members of share group %q have no partitions to release", name)
		}
		for _, m := range g.sortedMembers() {
			if expire {
				g.remove(m, "was expired by an injected fault")
			} else {
				g.revokeAll(m)
			}
		}
		g.shard.Commit(result(done, g.generation))
		return nil
	})
}

// revokeAll starts a rebalance. A classic group has no grants: its members decide what they release.
func (g *group) revokeAll(m *member) {
	g.prepareRebalance("an injected fault")
	for id := range m.grants {
		g.revoke(m, id)
	}
	if g.isNative() {
		g.publish(m)
	} else {
		m.complete, m.askedAt = false, g.shard.Now().Mono
		g.saveMember(m)
	}
}
