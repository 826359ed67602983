package clustersim

import (
	"math"
	"slices"
	"time"

	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// losses records which acknowledged records the faults of a run excuse.
type losses struct {
	elections map[wire.PartitionID][]loss
	// durable is what a replica had both committed and flushed when its broker ended.
	durable map[replicaID]commit
	// deposed holds the leader epochs that ended although no fault explains it.
	deposed map[wire.PartitionID][]wire.Epoch
	// renewed holds the leader epochs after which an undisturbed leader continued, or handed over.
	renewed map[wire.PartitionID][]wire.Epoch
}

func newLosses() losses {
	return losses{map[wire.PartitionID][]loss{}, map[replicaID]commit{}, map[wire.PartitionID][]wire.Epoch{}, map[wire.PartitionID][]wire.Epoch{}}
}

// A loss is an election or a crash that may have dropped records of older epochs from an offset on.
type loss struct {
	epoch wire.Epoch
	from  wire.Offset
}

// unknownEnd stands for the end of a batch whose offset the broker did not give.
const unknownEnd wire.Offset = math.MaxInt64

// faultEcho bounds the time from the end of a fault to a leader change that it causes.
const faultEcho = 12 * time.Second

// mayHaveLost reports whether the committed batch before at.end may be gone: the
// faults allow it, and the cluster has reported it.
func (c *cluster) mayHaveLost(id wire.PartitionID, at commit) bool {
	return c.image.TopicByID(id.Topic) == nil ||
		slices.ContainsFunc(c.losses.elections[id], func(l loss) bool { return at.epoch < l.epoch && at.end > l.from })
}

// noteDurable is called before a broker's process ends.
func (c *cluster) noteDurable(n *node) {
	if c.image == nil || !c.blackouts || n.diskFaulty {
		return
	}
	for id := range c.partitions {
		if v := n.view(id); v != nil {
			end := min(v.Committed, v.Flushed)
			c.losses.durable[replicaID{id, n.id}] = commit{end, v.Log.EpochBefore(end)}
		}
	}
}

// noteLoss takes in an election that has reported a possible loss. After a blackout,
// everything below the reported offset must remain, and so must all committed
// records that a replica in the election had flushed.
func (c *cluster) noteLoss(id wire.PartitionID, p *coord.Partition) {
	l := loss{p.LossEpoch, p.LossOffset}
	switch {
	case c.standalone(): // durability knows better
		return
	case id.Topic == c.forfeited:
		c.Count("unclean election")
		l.from = 0
		if v := c.leaderOf(p).view(id); v != nil { // its uncommitted records may stand where others were committed
			l.from = min(p.LossOffset, v.Committed)
		}
	case c.blackouts && c.image.TopicByID(id.Topic).Config.Flush != coord.FlushSync:
		c.Count("last-known election")
		for _, n := range p.Replicas {
			r, b := replicaID{id, n}, c.image.Broker(n)
			_, moved := c.dropped[r]
			if d := c.losses.durable[r]; b.Active() && c.node(n).view(id) != nil && c.node(n) != c.rotten && !moved && !c.mayHaveLost(id, d) {
				l.from = max(l.from, d.end)
			}
		}
	default:
		return
	}
	c.Note(c.name(id)+" may have lost records", int64(l.epoch), int64(l.from), int64(p.LossOffset))
	c.losses.elections[id] = append(c.losses.elections[id], l)
}

// leaderOf returns the leader, or a node without replicas if there is none.
func (c *cluster) leaderOf(p *coord.Partition) *node {
	if p.Leader == wire.NoNode {
		return new(node)
	}
	return c.node(p.Leader)
}

// disturb notes a fault of length d that may cost a broker its leaderships.
func (c *cluster) disturb(id wire.NodeID, d time.Duration) {
	n := c.node(id)
	n.disturbedUntil = max(n.disturbedUntil, c.Now.Mono+d+faultEcho)
}

// noteLeaderChange judges the end of a leadership. Only a fault of the leader, or
// faults that cut it off from all its followers, excuse a loss.
func (c *cluster) noteLeaderChange(id wire.PartitionID, old, p *coord.Partition) {
	if old.Leader == wire.NoNode {
		return
	}
	calm := func(n *node) bool {
		return n.serving() && !n.diskFaulty && n != c.rotten && c.Now.Mono >= n.disturbedUntil
	}
	leader := c.node(old.Leader)
	if p.Leader == old.Leader && p.LeaderEpoch == old.LeaderEpoch+1 && calm(leader) {
		c.losses.renewed[id] = append(c.losses.renewed[id], old.LeaderEpoch)
	}
	if p.Leader == old.Leader {
		return
	}
	if p.Leader != wire.NoNode && calm(leader) && (p.InSync(old.Leader) || !p.HasReplica(old.Leader)) {
		c.losses.renewed[id] = append(c.losses.renewed[id], old.LeaderEpoch)
		return
	}
	slow := leader.stalledUntil > 0 && c.Now.Mono < leader.stalledUntil+faultEcho
	if calm(leader) && !slow && slices.ContainsFunc(old.ISR, func(n wire.NodeID) bool { return n != leader.id && calm(c.node(n)) }) {
		c.losses.deposed[id] = append(c.losses.deposed[id], old.LeaderEpoch)
	}
}

// mayHaveDropped reports whether a record that was acknowledged with acks=1 in a
// leader epoch may be gone: that leadership has ended, and not without a reason.
func (c *cluster) mayHaveDropped(id wire.PartitionID, epoch wire.Epoch) bool {
	for slices.Contains(c.losses.renewed[id], epoch) {
		epoch++
	}
	p := c.image.Partition(id)
	return p == nil || p.LeaderEpoch > epoch && !slices.Contains(c.losses.deposed[id], epoch)
}
