package clustersim

import (
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

const (
	// maxStall is the longest that a single fault may interrupt any service.
	maxStall = 15 * time.Second
	// reactionTime covers the timeouts by which brokers react to a fault.
	reactionTime = 6 * time.Second
	// flapTime is long enough for leadership to return to a preferred leader.
	flapTime = 45 * time.Second
	// earliestReturn is a preferred leader's 30 s in the ISR on the fastest clock.
	earliestReturn = 30 * time.Second * 100 / 110
)

// A lastingFault affects broker n, or its link with other, until endLasting.
type lastingFault struct {
	name   string
	inject func(c *cluster, n, other *node)
}

const slowReplication = "lasting limit on bandwidth"

var lastingFaults = []lastingFault{
	{"lasting crash", func(_ *cluster, n, _ *node) { n.crash(false) }},
	{"lasting pause", func(_ *cluster, n, _ *node) { n.process.paused = true }},
	{"lasting isolation", func(c *cluster, n, _ *node) {
		c.net.blocks = func(d dial) bool { return d.from != clientHost && (d.from == n.id || d.to == n.id) }
	}},
	{"lasting link cut", func(c *cluster, n, other *node) {
		c.net.cuts[n.id][other.id]++
		c.net.cuts[other.id][n.id]++
	}},
	{"lasting loss of packets one way", func(c *cluster, n, other *node) { c.net.cuts[n.id][other.id]++ }},
	{"lasting block of dials one way", func(c *cluster, n, other *node) {
		c.net.blocks = func(d dial) bool { return d.from == n.id && d.to == other.id }
	}},
	{"lasting block of all dials", func(c *cluster, n, _ *node) { c.net.blocks = func(d dial) bool { return d.from == n.id } }},
	{"lasting block of a peer port", blockPort(peerPort)},
	{"lasting block of a replica port", blockPort(replicaPort)},
	{"lasting block of a client port", blockPort(clientPort)},
	{"lasting full disk", func(c *cluster, n, _ *node) {
		total, free, err := n.fs.Space(dataDir)
		c.expect(err)
		n.fs.SetCapacity(total - free)
	}},
	{slowReplication, func(c *cluster, _, _ *node) { c.net.bandwidth = c.faults.lowBandwidth() }},
}

func blockPort(port int) func(c *cluster, n, _ *node) {
	return func(c *cluster, n, _ *node) {
		c.net.blocks = func(d dial) bool { return d.to == n.id && d.port == port }
	}
}

// runLasting founds a cluster and leaves one fault in place. Every service must
// return within maxStall, leadership must come to rest, and the workloads must be
// able to finish. It returns the longest stall.
func (c *cluster) runLasting(nodes, voters int, fault lastingFault) time.Duration {
	if fault.name == "lasting block of a replica port" || c.OneIn("plan replica port", 4) {
		c.configure = append(c.configure, func(config *broker.Config, _ *broker.Env) {
			config.ReplicaListen = address(config.Node, replicaPort)
		})
	}
	c.lasting = true
	w := newCanaries(c)
	c.workloads = append(c.workloads, w)
	c.found(nodes, voters)
	c.settle(healTime, func() string { return w.waiting(0) })
	c.Run(c.Now.Mono + c.Between("lasting", 0, 500*time.Millisecond))
	if c.Violation != "" {
		return 0
	}
	victims, began := c.Rand("lasting").Perm(nodes), c.Now.Mono
	c.Note(fault.name, int64(victims[0]+1), int64(victims[1]+1))
	c.Count(fault.name)
	fault.inject(c, c.nodes[victims[0]], c.nodes[victims[1]])
	defer c.faults.endLasting()
	if fault.name == slowReplication { // an overload, under which no bound holds
		c.expectSteadyLeaders(2*reactionTime, nil, func() {})
		return 0
	}
	for _, v := range victims[:2] {
		c.losses.disturb(c.nodes[v].id, flapTime+maxStall)
	}
	c.settle(healTime, func() string { return w.waiting(began + reactionTime) })
	if c.OneIn("plan flapping", 10) {
		c.settle(healTime, func() string { return w.waiting(began + maxStall) })
		c.expectLeadersToRest(began, func() { w.waiting(0) })
	}
	c.healed = true // the workloads start nothing new, but the fault stays
	c.settle(maxStall, c.clientsWaiting)
	c.Note("longest stall", w.longest.Milliseconds())
	return w.longest
}

// expectLeadersToRest runs until flapTime after a fault began. If preferred leaders are due to return,
// it runs for another flapTime, to see that they stay.
func (c *cluster) expectLeadersToRest(began time.Duration, check func()) {
	end, due := began+flapTime, c.dueReturns(began)
	if len(due) > 0 {
		end += flapTime
	}
	c.expectSteadyLeaders(end-c.Now.Mono, due, check)
}

// dueReturns returns the earliest time of each return to a preferred leader that a broken link leaves pending.
// A controller at one end fences the other end, and the next controller may then demote the old one instead.
func (c *cluster) dueReturns(began time.Duration) map[wire.PartitionID]time.Duration {
	due := map[wire.PartitionID]time.Duration{}
	for id, p := range c.partitions {
		node := p.Replicas[0]
		blamed := func(b *coord.Broker) bool { return slices.Contains(c.image.Demotion(b.Node).Peers, node) }
		if c.image.TopicByID(id.Topic).Name == mirroredTopic && p.Leader != node && p.InSync(node) &&
			c.image.Demotion(node).IsZero() && slices.ContainsFunc(c.image.Brokers(), blamed) {
			due[id] = began + earliestReturn
		}
	}
	return due
}

// expectSteadyLeaders runs for d, calling check now and then. No leader may change, except
// that each partition in due must pass once from a healthy leader to its preferred one.
func (c *cluster) expectSteadyLeaders(d time.Duration, due map[wire.PartitionID]time.Duration, check func()) {
	for end := c.Now.Mono + d; c.Now.Mono < end && c.Violation == ""; check() {
		before := c.image
		c.Run(c.Now.Mono + 100*time.Millisecond)
		for change := range c.image.Changes(before) {
			old, now := change.Old, change.New
			if old == nil || now == nil || old.Leader == now.Leader || old.Leader == wire.NoNode || change.Topic.Name != mirroredTopic {
				continue
			}
			earliest, isDue := due[change.ID]
			planned := now.Leader == old.Replicas[0] && now.InSync(old.Leader) && c.image.Demotion(old.Leader).IsZero()
			if !isDue || !planned || c.Now.Mono < earliest {
				c.Violate("%s: the leader changed from node %d to node %d without a new fault", c.name(change.ID), old.Leader, now.Leader)
			}
			delete(due, change.ID)
		}
	}
	if len(due) > 0 && c.Violation == "" {
		c.Violate("%d partitions have not returned to their preferred leaders", len(due))
	}
}

// clientsWaiting names a workload whose clients have not finished.
func (c *cluster) clientsWaiting() string {
	for _, w := range c.workloads {
		what := w.unsettled
		// Some workloads also wait for every replica, including the faulty one.
		if clients, ok := w.(interface{ clientsWaiting() string }); ok {
			what = clients.clientsWaiting
		}
		if what := what(); what != "" {
			return fmt.Sprintf("under a lasting fault: %s", what)
		}
	}
	return ""
}

func (inj *injector) endLasting() {
	c := inj.c
	c.net.blocks, c.net.bandwidth = nil, 0
	clear(c.net.cuts[:])
	for _, n := range c.nodes {
		if n.fs.SetCapacity(0); n.process != nil {
			n.process.paused, n.process.resumedAt = false, c.Now.Mono
		}
	}
	c.net.resumeNetwork()
}

// bringsFaults reports whether a workload disturbs the cluster itself, so that a
// lasting fault would not be the only one.
func (k workloadKind) bringsFaults() bool {
	return slices.Contains([]string{"growth", "mirroring"}, k.name)
}

// lowBandwidth draws bytes per second that are around what the workloads write.
func (inj *injector) lowBandwidth() int { return 1000 << inj.c.Rand("bandwidth").IntN(5) }

func (inj *injector) limitBandwidth(*node) bool {
	inj.c.net.bandwidth = inj.lowBandwidth()
	inj.c.After(inj.faultLength(), func() { inj.c.net.bandwidth = 0 })
	return true
}
