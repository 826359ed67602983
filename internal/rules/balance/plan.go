package balance

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// maxRounds bounds the work of a plan. Most need two or three.
const maxRounds = 12

// A Rate is what clients write to and read from a partition, in bytes per second.
type Rate struct{ In, Out int64 }

// Sent returns the bytes per second that the leader of so many replicas sends to consumers and followers.
func (r Rate) Sent(replicas int) int64 { return r.Out + r.In*int64(replicas-1) }

// A Load is what one broker carries; see client.BrokerLoad.
type Load struct {
	Replicas, Leaders                  int
	Bytes, Capacity, BytesIn, BytesOut int64
}

// A Result is a plan. Its loads are parallel to the nodes.
type Result struct {
	Moves         []wire.PartitionMove
	Before, After []Load
}

// Plan returns the moves that balance the cluster. Equal input gives equal moves. rates may be nil.
func Plan(nodes []wire.NodeDescription, statuses []wire.PartitionStatus, rates map[wire.PartitionID]Rate) (r Result) {
	c := newCluster(nodes, statuses, rates)
	r.Before = c.loads(func(p *partition) wire.NodeID { return p.Leader })
	c.fixRacks()
	for range maxRounds {
		before := len(c.steps)
		c.spreadReplicas()
		c.even(diskUse)
		c.spreadLeaders()
		c.even(trafficByLeaders)
		c.even(trafficByReplicas)
		if len(c.steps) == before {
			break
		}
	}
	for n := range c.partitions {
		if p := &c.partitions[n]; p.needsMove() {
			m := wire.PartitionMove{ID: p.ID, Replicas: make([]wire.NodeID, len(p.replicas))}
			for at, b := range p.replicas {
				m.Replicas[at] = b.ID
			}
			r.Moves = append(r.Moves, m)
		}
	}
	for _, b := range c.available {
		r.Moves = append(r.Moves, b.evenDirs()...)
	}
	r.After = c.loads((*partition).plannedLeader)
	return r
}

// needsMove disregards the order of the followers.
func (p *partition) needsMove() bool {
	if !p.movable {
		return false
	}
	leader := p.replicas[0]
	return leader.ID != p.Replicas[0].Node || leader.ID != p.Leader && leader.available || p.copies() > 0
}

// copies counts the replicas that the plan creates.
func (p *partition) copies() (count int) {
	for _, b := range p.replicas {
		if !p.storedOn(b) {
			count++
		}
	}
	return count
}

func (p *partition) plannedLeader() wire.NodeID {
	if at := slices.IndexFunc(p.replicas, p.mayLead); at >= 0 && (p.needsMove() || len(p.Target) > 0) {
		return p.replicas[at].ID
	}
	return p.Leader
}

func (c *cluster) loads(leader func(*partition) wire.NodeID) []Load {
	loads := make([]Load, len(c.brokers))
	for n, b := range c.brokers {
		loads[n] = Load{Replicas: len(b.held), Capacity: capacity(b.Dirs...)}
	}
	for n := range c.partitions {
		p := &c.partitions[n]
		leading := leader(p)
		for _, b := range p.replicas {
			l := &loads[b.index]
			l.Bytes += p.bytes
			l.BytesIn += p.In
			if b.ID == leading {
				l.Leaders++
				l.BytesOut += p.sent()
			}
		}
	}
	return loads
}

// MinSkew is the fewest replicas or leaders by which a skewed topic is off on some broker.
const MinSkew = 3

// Skewed reports whether a plan would change some broker's number of replicas or preferred leaders
// of a topic by at least MinSkew and a third. statuses are all of that topic's partitions.
func Skewed(nodes []wire.NodeDescription, statuses []wire.PartitionStatus) bool {
	c := newCluster(nodes, statuses, nil)
	var before []count
	for _, b := range c.available {
		before = append(before, c.topics[0].on(b))
	}
	c.spreadReplicas()
	c.spreadLeaders()
	far := func(a, b int) bool { return max(a-b, b-a) >= MinSkew && 3*min(a, b) <= 2*max(a, b) }
	for n, b := range c.available {
		if after := c.topics[0].on(b); far(before[n].replicas, after.replicas) || far(before[n].leaders, after.leaders) {
			return true
		}
	}
	return false
}
