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
	c         *cluster
	elections map[wire.PartitionID][]loss
	// durable is what a replica had both committed and flushed when its broker ended.
	durable map[replicaID]commit
	// led holds the leader epochs of each replica, ascending.
	led map[replicaID][]wire.Epoch
	// deposed holds the leader epochs that ended although no fault explains it.
	deposed map[wire.PartitionID][]wire.Epoch
	// renewed holds the leader epochs after which an undisturbed leader continued, or handed over.
	renewed map[wire.PartitionID][]wire.Epoch
}

func newLosses(c *cluster) losses {
	return losses{
		c:         c,
		elections: map[wire.PartitionID][]loss{},
		durable:   map[replicaID]commit{},
		led:       map[replicaID][]wire.Epoch{},
		deposed:   map[wire.PartitionID][]wire.Epoch{},
		renewed:   map[wire.PartitionID][]wire.Epoch{},
	}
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
func (ls *losses) mayHaveLost(id wire.PartitionID, at commit) bool {
	return ls.c.image.TopicByID(id.Topic) == nil ||
		slices.ContainsFunc(ls.elections[id], func(l loss) bool { return at.epoch < l.epoch && at.end > l.from })
}

// noteDurable is called before a broker's process ends.
func (ls *losses) noteDurable(n *node) {
	if ls.c.image == nil || !ls.c.blackouts || n.diskFaulty {
		return
	}
	for id := range ls.c.partitions {
		if v := n.view(id); v != nil {
			end := min(v.Committed, v.Flushed)
			ls.durable[replicaID{id, n.id}] = commit{end, v.Log.EpochBefore(end)}
		}
	}
}

// noteLoss takes in an election that has reported a possible loss. After a blackout,
// everything below the reported offset must remain, and so must all committed
// records that a replica in the election had flushed.
func (ls *losses) noteLoss(id wire.PartitionID, p *coord.Partition) {
	c := ls.c
	l := loss{p.LossEpoch, p.LossOffset}
	switch {
	case c.standalone(): // durability knows better
		return
	case id.Topic == c.faults.forfeited:
		c.Count("unclean election")
		l.from = 0
		if v := ls.leaderOf(p).view(id); v != nil { // its uncommitted records may stand where others were committed
			l.from = min(p.LossOffset, v.Committed)
		}
	case c.blackouts && c.image.TopicByID(id.Topic).Config.Flush != coord.FlushSync:
		c.Count("last-known election")
		for _, n := range p.Replicas {
			r, b := replicaID{id, n}, c.image.Broker(n)
			_, moved := c.invariants.dropped[r]
			if d := ls.durable[r]; b.Active() && c.node(n).view(id) != nil && c.node(n) != c.faults.rotten && !moved && !ls.mayHaveLost(id, d) {
				l.from = max(l.from, d.end)
			}
		}
	default:
		return
	}
	c.Note(c.name(id)+" may have lost records", int64(l.epoch), int64(l.from), int64(p.LossOffset))
	ls.elections[id] = append(ls.elections[id], l)
}

// leaderOf returns the leader, or a node without replicas if there is none.
func (ls *losses) leaderOf(p *coord.Partition) *node {
	if p.Leader == wire.NoNode {
		return new(node)
	}
	return ls.c.node(p.Leader)
}

// disturb notes a fault of length d that may cost a broker its leaderships.
func (ls *losses) disturb(id wire.NodeID, d time.Duration) {
	n := ls.c.node(id)
	n.disturbedUntil = max(n.disturbedUntil, ls.c.Now.Mono+d+faultEcho)
}

// noteLeaderChange judges the end of a leadership. Only a fault of the leader, or
// faults that cut it off from all its followers, excuse a loss.
func (ls *losses) noteLeaderChange(id wire.PartitionID, old, p *coord.Partition) {
	c := ls.c
	r := replicaID{id, p.Leader}
	ls.led[r] = append(ls.led[r], p.LeaderEpoch)
	if old.Leader == wire.NoNode {
		return
	}
	calm := func(n *node) bool {
		return n.serving() && !n.diskFaulty && n != c.faults.rotten && c.Now.Mono >= n.disturbedUntil && !n.failedBySlowness()
	}
	leader := c.node(old.Leader)
	if p.Leader == old.Leader && p.LeaderEpoch == old.LeaderEpoch+1 && calm(leader) {
		ls.renewed[id] = append(ls.renewed[id], old.LeaderEpoch)
	}
	if p.Leader == old.Leader {
		return
	}
	if p.Leader != wire.NoNode && calm(leader) && (p.InSync(old.Leader) || !p.HasReplica(old.Leader)) {
		ls.renewed[id] = append(ls.renewed[id], old.LeaderEpoch)
		return
	}
	slow := leader.stalledUntil > 0 && c.Now.Mono < leader.stalledUntil+faultEcho
	if calm(leader) && !slow && slices.ContainsFunc(old.ISR, func(n wire.NodeID) bool { return n != leader.id && calm(c.node(n)) }) {
		ls.deposed[id] = append(ls.deposed[id], old.LeaderEpoch)
	}
}

// mayHaveDropped reports whether a record that was acknowledged with acks=1 in a
// leader epoch may be gone: that leadership has ended, and not without a reason.
func (ls *losses) mayHaveDropped(id wire.PartitionID, epoch wire.Epoch) bool {
	for slices.Contains(ls.renewed[id], epoch) {
		epoch++
	}
	p := ls.c.image.Partition(id)
	return p == nil || p.LeaderEpoch > epoch && !slices.Contains(ls.deposed[id], epoch)
}
