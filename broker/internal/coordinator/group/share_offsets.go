package group

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// Kafka keeps the offsets of share groups apart from those of consumers, with requests for each.
// Native requests treat them alike.

// An Origin is the connection on which a Kafka client has sent a commit.
type Origin struct {
	Connection uint64 // higher for one that this broker has accepted later
	Closed     bool
}

// CommitConsumed is Commit for any group but a share group. A client that has closed its connection
// may have exited, or gone on with a new one, so its commit lowers no offset from a later connection.
func (c *Coordinator) CommitConsumed(who wire.GroupMember, offsets []wire.GroupOffset, from Origin, done func(error)) {
	c.inShard(who.Group, done, func(s *machine) error {
		if g := s.groups[who.Group]; g != nil && g.isShare() {
			return g.errProtocolType()
		}
		g, err := s.checkCommit(who, offsets, false)
		if err != nil {
			return err
		}
		if from.Closed {
			offsets = slices.DeleteFunc(slices.Clone(offsets), func(o wire.GroupOffset) bool {
				old := g.offsets[o.ID]
				return old.connection > from.Connection && old.next > o.Offset
			})
		}
		s.commitAll(g, offsets, wire.CommitOrder{}, done)
		for _, o := range offsets {
			if stored, ok := g.offsets[o.ID]; ok {
				stored.connection = from.Connection
				g.offsets[o.ID] = stored
			}
		}
		return nil
	})
}

// FetchConsumed is Fetch, except that a share group has no offsets.
func (c *Coordinator) FetchConsumed(name string, ids []wire.PartitionID, stable bool, done func([]wire.FetchedOffset, error)) {
	c.inShard(name, failure(done), func(s *machine) error { return s.fetch(name, ids, stable, false, done) })
}

// SeekShares replaces the states of partitions in an empty share group, which it creates
// if needed.
func (c *Coordinator) SeekShares(name string, offsets []wire.GroupOffset, done func(error)) {
	c.inShard(name, done, func(s *machine) error {
		g, err := s.shareOrNew(name)
		if err != nil {
			return err
		}
		who := wire.GroupMember{Group: name}
		if _, err := s.checkCommit(who, offsets, false); err != nil {
			return err
		}
		if !g.isShare() && len(offsets) > 0 {
			if err := g.becomeShare(); err != nil {
				return err
			}
			g.save()
		}
		return s.commitInOrder(who, offsets, wire.CommitOrder{}, done)
	})
}

// DeleteShares removes the states of partitions from an empty share group. It returns the
// topics that had any.
func (c *Coordinator) DeleteShares(name string, ids []wire.PartitionID, done func([]wire.TopicID, error)) {
	c.inGroup(name, failure(done), func(g *group) error {
		switch {
		case !g.isShare():
			return g.errNotShare()
		case len(g.members) > 0:
			return g.errNotEmpty()
		}
		var topics []wire.TopicID
		for _, id := range ids {
			if _, known := g.offsets[id]; known {
				topics = append(topics, id.Topic)
			}
		}
		g.shard.appendAll(g.deleteOffsets(ids))
		g.shard.Commit(result(done, slices.Compact(topics)))
		return nil
	})
}
