package balance

import (
	"iter"
	"slices"

	"github.com/teralog/teralog/internal/rules/placement"
	"github.com/teralog/teralog/wire"
)

// MinWeight is added to each replica's bytes, so that empty partitions are
// spread by number. Internal topics get less, or their many small partitions
// would stand in for the users'.
const (
	MinWeight         = 1 << 20
	minInternalWeight = 1 << 10
)

// A cluster is the placement as planned so far.
type cluster struct {
	brokers    []*broker
	available  []*broker
	pools      [][]*broker // of the available brokers
	topics     []*topic
	partitions []partition
	steps      []step // in order, so that they can be undone
}

type broker struct {
	*wire.NodeDescription
	index     int // in cluster.brokers
	rack      int // numbers Rack
	share     int // see placement.Shares
	available bool
	free      int64 // bytes that the plan may still add

	held    []*partition
	weight  int64
	traffic int64  // bytes per second, in and out
	leaders [2]int // by partition.class
}

type partition struct {
	*wire.PartitionStatus
	Rate
	topic    *topic
	replicas []*broker // the preferred leader first
	slots    []int     // parallel to replicas: its index in broker.held
	bytes    int64
	weight   int64
	movable  bool
}

// maxScanned is the most partitions of a topic that is counted on demand. A table
// for every small topic would take topics times brokers of memory.
const maxScanned = 4

type topic struct {
	partitions []*partition
	counts     []count // by broker.index; nil in a small topic
	spread     bool    // no replica has moved since spreadReplicas began
}

type count struct{ replicas, leaders int }

func (t *topic) on(b *broker) (c count) {
	if t.counts != nil {
		return t.counts[b.index]
	}
	for _, p := range t.partitions {
		if slices.Contains(p.replicas, b) {
			c.replicas++
		}
		if p.ledBy(b) {
			c.leaders++
		}
	}
	return c
}

func (p *partition) internal() bool { return p.ID.Topic < wire.FirstUserTopic }

// class separates the users' partitions from the internal ones in the totals of leaders.
func (p *partition) class() int {
	if p.internal() {
		return 1
	}
	return 0
}

func (p *partition) ledBy(b *broker) bool { return len(p.replicas) > 0 && p.replicas[0] == b }

// storedOn reports whether b has a replica before the plan.
func (p *partition) storedOn(b *broker) bool {
	return slices.ContainsFunc(p.Replicas, func(r wire.ReplicaStatus) bool { return r.Node == b.ID })
}

func (p *partition) sent() int64 { return p.Sent(len(p.replicas)) }

func newCluster(nodes []wire.NodeDescription, statuses []wire.PartitionStatus, rates map[wire.PartitionID]Rate) *cluster {
	c := &cluster{partitions: make([]partition, len(statuses))}
	byID, topics := c.addBrokers(nodes), map[wire.TopicID]*topic{}
	for n := range statuses {
		p, id := &c.partitions[n], statuses[n].ID
		t := topics[id.Topic]
		if t == nil {
			t = new(topic)
			topics[id.Topic], c.topics = t, append(c.topics, t)
		}
		*p = partition{PartitionStatus: &statuses[n], Rate: rates[id], topic: t}
		p.readStatus(byID)
		t.partitions = append(t.partitions, p)
	}
	for _, t := range c.topics {
		if len(t.partitions) > maxScanned {
			t.counts = make([]count, len(nodes))
		}
		for _, p := range t.partitions {
			for at, b := range p.replicas {
				p.attach(at, b)
			}
			p.tally(1)
		}
	}
	return c
}

func (c *cluster) addBrokers(nodes []wire.NodeDescription) map[wire.NodeID]*broker {
	byID, racks := map[wire.NodeID]*broker{}, map[string]int{}
	for n, share := range Shares(nodes) {
		b := &broker{NodeDescription: &nodes[n], index: n, share: share, free: freeSpace(nodes[n].Dirs...)}
		if racks[b.Rack] == 0 {
			racks[b.Rack] = len(racks) + 1
		}
		b.rack = racks[b.Rack]
		b.available = b.Up && !b.Draining && !b.Leaving && b.Pool != wire.WitnessPool
		byID[b.ID], c.brokers = b, append(c.brokers, b)
		if !b.available {
			continue
		}
		c.available = append(c.available, b)
		if at := slices.IndexFunc(c.pools, func(pool []*broker) bool { return pool[0].Pool == b.Pool }); at >= 0 {
			c.pools[at] = append(c.pools[at], b)
		} else {
			c.pools = append(c.pools, []*broker{b})
		}
	}
	return byID
}

// Shares returns each broker's share of the replicas, relative to the largest disks of its pool.
func Shares(nodes []wire.NodeDescription) []int {
	capacities, byPool := map[string][]int64{}, map[string][]int{}
	for _, node := range nodes {
		capacities[node.Pool] = append(capacities[node.Pool], capacity(node.Dirs...))
	}
	for pool, all := range capacities {
		byPool[pool] = placement.Shares(all)
	}
	shares := make([]int, len(nodes))
	for n, node := range nodes {
		shares[n] = byPool[node.Pool][0]
		byPool[node.Pool] = byPool[node.Pool][1:]
	}
	return shares
}

// readStatus counts a partition that is moving where it is going.
func (p *partition) readStatus(byID map[wire.NodeID]*broker) {
	p.movable = len(p.Target) == 0 && len(p.ISR) == len(p.Replicas) && len(p.ISR) > 0
	p.replicas = make([]*broker, 0, len(p.Replicas))
	for _, r := range p.Replicas {
		b := byID[r.Node]
		p.bytes = max(p.bytes, r.Bytes)
		p.movable = p.movable && b != nil && !b.Leaving && r.NextDir == wire.UUID{}
		if b != nil && len(p.Target) == 0 {
			p.replicas = append(p.replicas, b)
		}
	}
	for _, node := range p.Target {
		if b := byID[node]; b != nil {
			p.replicas = append(p.replicas, b)
		}
	}
	for _, r := range p.Replicas {
		if b := byID[r.Node]; b != nil && slices.Contains(p.Adding, r.Node) {
			b.free -= p.bytes - max(r.Bytes, 0)
		}
	}
	p.slots = make([]int, len(p.replicas))
	p.weight = p.bytes + MinWeight
	if p.internal() {
		p.weight = p.bytes + minInternalWeight
	}
}

// tally adds p to the figures of its topic and brokers, or takes it out if sign is -1.
func (p *partition) tally(sign int) {
	counts := p.topic.counts
	for _, b := range p.replicas {
		b.weight += int64(sign) * p.weight
		b.traffic += int64(sign) * p.In
		if counts != nil {
			counts[b.index].replicas += sign
		}
	}
	if len(p.replicas) == 0 {
		return
	}
	leader := p.replicas[0]
	leader.traffic += int64(sign) * p.sent()
	leader.leaders[p.class()] += sign
	if counts != nil {
		counts[leader.index].leaders += sign
	}
}

func (p *partition) attach(at int, b *broker) {
	p.replicas[at], p.slots[at] = b, len(b.held)
	b.held = append(b.held, p)
	if !p.storedOn(b) {
		b.free -= p.weight
	}
}

func (p *partition) detach(at int) {
	b, slot := p.replicas[at], p.slots[at]
	last := b.held[len(b.held)-1]
	last.slots[slices.Index(last.replicas, b)] = slot
	b.held = removeAt(b.held, slot)
	if !p.storedOn(b) {
		b.free += p.weight
	}
}

// A step puts to in the place of from. If both have a replica, they change places.
type step struct {
	p        *partition
	from, to *broker
}

func (s step) apply() {
	p := s.p
	p.tally(-1)
	at := slices.Index(p.replicas, s.from)
	if other := slices.Index(p.replicas, s.to); other >= 0 {
		p.replicas[at], p.replicas[other] = s.to, s.from
		p.slots[at], p.slots[other] = p.slots[other], p.slots[at]
	} else {
		p.detach(at)
		p.attach(at, s.to)
		p.topic.spread = false
	}
	p.tally(1)
}

func (c *cluster) move(p *partition, from, to *broker) {
	s := step{p, from, to}
	s.apply()
	c.steps = append(c.steps, s)
}

// undo takes back all but the first keep steps.
func (c *cluster) undo(keep int) {
	for _, s := range slices.Backward(c.steps[keep:]) {
		step{s.p, s.to, s.from}.apply()
	}
	c.steps = c.steps[:keep]
}

// removeAt does not keep the order.
func removeAt(list []*partition, at int) []*partition {
	list[at] = list[len(list)-1]
	return list[:len(list)-1]
}

// scattered visits the list in an order that seed varies, so that any prefix is a fair sample.
func scattered(list []*partition, seed int) iter.Seq2[int, *partition] {
	const prime = 2654435761 // above any length, so every index comes once
	return func(yield func(int, *partition) bool) {
		for n := range list {
			at := int((uint64(seed)*40503 + uint64(n)*prime) % uint64(len(list)))
			if !yield(at, list[at]) {
				return
			}
		}
	}
}
