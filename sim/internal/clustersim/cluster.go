package clustersim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"runtime/debug"
	"slices"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/wire"
)

const (
	faultTime = 6 * time.Second
	healTime  = 2 * time.Minute // longer than every timeout and retry
)

// A workload exercises one feature through client requests.
type workload interface {
	// start schedules its events. It should start nothing new once c.healed.
	start()
	// unsettled says what it is still waiting for, or returns "".
	unsettled() string
	// check runs at the end, and may use c.await and c.logs.
	check()
}

// workloads lists what can run. Each takes part in one of oneIn seeds. It is a
// function because the constructors refer back to the cluster.
func workloads() []workloadKind {
	return []workloadKind{
		{"records", 1, newRecords},
		{"topics", 3, newTopics},
		{"growth", 4, newGrowth},
		{"compaction", 4, newCompaction},
		{"purges", 6, newPurges},
		{"tiering", 4, newTiering},
		{"groups", 3, newGroups},
		{"kafka groups", 4, newKafkaGroups},
		{"bank", 4, newBank},
		{"delays", 5, newDelays},
		{"audits", 5, newAudits},
		{"mirroring", 8, newMirroring},
		{"operator", 2, newOperator},
		{"delay topics", 5, newDelayTopics},
		{"cluster files", 8, newClusterFiles},
		{"http", 6, newHTTPScripts},
		{"rewinds", 4, newRewinds},
		{"lookups", 8, newLookups},
		{"shares", 8, newShares},
		{"outbox", 5, newOutbox},
	}
}

type workloadKind struct {
	name  string
	oneIn int
	make  func(*cluster) workload
}

// chosen draws whether a seed wants the workload.
func (k workloadKind) chosen(w *world.World) bool { return w.OneIn("plan "+k.name, k.oneIn) }

// runs reports whether a workload of type W takes part.
func runs[W workload](c *cluster) bool {
	return slices.ContainsFunc(c.workloads, func(w workload) bool { _, ok := w.(W); return ok })
}

// frequent lists what must happen in 200 seeds.
var frequent = []string{
	"repeat left out", "share record filtered",
	"emitted record checked", "order of emitted records checked", "emitted record retried",
	"append inside a single flush", "append inside a merged flush", "append inside a journal round", "flushed offset checked",
	"file system shutdown", "shutdown of all file systems",
	"plain Kafka batch acknowledged", "idempotent Kafka batch acknowledged",
	"Kafka transaction committed in version 1", "Kafka transaction committed in version 2",
}

// Rare lists what must happen in a few thousand seeds, or the simulation has
// stopped reaching it.
var Rare = append([]string{
	"offset committed", "group offset rewound", "stale commit refused", "Kafka consumer fenced", "classic member in a consumer group",
	"blackout", "broker fenced", "clean stop", "crash inside a disk operation", "election from the ELR",
	"journal full", "journal replayed",
	"file system shutdown at a commit",
	"follower truncated", "kill", "last-known election", "one-way partition", "pause", "power cut", "wipe",
	"unclean election", "damage with a blackout", "damage in a compacted log", "damage in an internal log", "coordinator log compacted",
	"slow broker demoted", "faults with a demoted slow broker",
	"sites cut", "site lost after a cut", "site isolated", "sites under random faults",
	"look-up by key checked",
	"disk rolled back", "clone refused", "level raised under load",
	"group offsets deleted", "commit after a failback", "standby took over", "mirrored topic grown", "lookup by time checked",
	"Kafka promotion refused", "Kafka source promoted under faults", "gap in a copy of Kafka",
	"delayed record cancelled", "lost marker replaced", "teller fenced", "transaction committed", "transaction timed out",
	"keys passed a stuck one", "dead letter without members", "dead letter redriven", "share group after a loss",
	"strict order after a redriven record", "strict order across added partitions", "redrive interrupted",
	"keys passed many waiting ones", "keys passed a window of failing ones",
	"emitted records in a strict queue with a filter", "emitted records of a failed handler", "emitted record refused", "emitted records abandoned",
	"emitted records at their limit", "emitted records outlasted a lock", "worker stopped with pending writes",
	"share groups after a restore", "share groups after a failback",
	"standby returned from a drill", "standby gave up a lost tail",
	"audited read in a notice", "audited write in a notice",
	adminEvent("promote", "delay topic in the standby"), adminEvent("fail back", "dead-letter topic in the standby"),
	adminEvent("end a drill", "queue's topic in the standby"), adminEvent("restore a cluster", "delay topic in the standby"),
	adminEvent("delete to the trash", "delay topic"), adminEvent("create again", "delay target"),
	"HTTP append in conflict", "HTTP append with an unknown outcome", "HTTP seek",
}, frequent...)

// A cluster is the run of one seed.
type cluster struct {
	*world.World
	nodes    []*node    // node n is nodes[n-1]
	sites    []*cluster // the others in its world
	voters   int
	minLevel int          // at its founding, as a restore may require
	layout   layout       // "" unless it is stretched over sites; see runRacks
	image    *coord.Image // the newest that any broker has applied
	healed   bool

	// blackouts says that topics without flush=sync may lose acknowledged records.
	blackouts bool
	// lasting says that the run has a single fault, which stays; see runLasting.
	lasting   bool
	writePath writePath
	// evenClocks makes all monotonic clocks run at the same rate, for a run that checks times closely.
	evenClocks bool
	// siteTimeout, if not 0, is how long the other site's brokers wait for a response.
	siteTimeout time.Duration
	// severed lists the brokers whose responses do not reach the other site.
	severed []wire.NodeID
	// deniesMirror, if not nil, picks the other site's requests that are denied. It stands in for ACLs, which need logins.
	deniesMirror func(wire.Message) bool

	net        network
	faults     injector
	logs       inspector
	invariants invariants
	losses     losses
	durability *durability // nil unless the broker is standalone

	workloads []workload
	// configure adjusts each broker before it starts. Workloads append to it in
	// their constructors.
	configure []func(*broker.Config, *broker.Env)
	steps     []broker.Step // scratch
}

// Run runs one seed. The trace, if not nil, gets every event.
func Run(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	if c.OneIn("plan backups", 32) {
		return runBackups(seed, trace)
	}
	if c.OneIn("plan a takeover", 32) {
		return runTakeover(seed, trace)
	}
	if c.OneIn("plan site outages", 64) {
		return runOutages(seed, trace)
	}
	if c.OneIn("plan move from Kafka", 32) {
		return runKafkaMove(seed, trace)
	}
	if c.OneIn("plan slow", 32) {
		return runSlow(seed, trace)
	}
	if c.OneIn("plan racks", 24) {
		return runRacks(seed, trace)
	}
	if c.OneIn("plan backlogs", 32) {
		return runBacklogs(seed, trace)
	}
	if c.OneIn("plan audit faults", 32) {
		return runAudits(seed, trace)
	}
	if c.OneIn("plan holds", 40) {
		return runHolds(seed, trace)
	}
	if c.OneIn("plan tenants", 48) {
		return runTenants(seed, trace)
	}
	if c.OneIn("plan share copies", 48) {
		return runShareCopy(seed, trace)
	}
	if c.OneIn("plan an admin", 16) {
		return runAdmin(seed, trace)
	}
	size := []struct{ nodes, voters int }{{3, 3}, {3, 3}, {3, 3}, {3, 3}, {5, 3}, {5, 5}}[c.Rand("plan").IntN(6)]
	c.lasting = c.OneIn("plan lasting", 8)
	c.blackouts = c.OneIn("plan", 4) && !c.lasting
	return c.play(func() {
		c.chooseWorkloads(func(k workloadKind) bool { return !c.lasting || !k.bringsFaults() })
		c.writePath.choose(c)
		if c.lasting {
			c.runLasting(size.nodes, size.voters, lastingFaults[c.Rand("plan lasting").IntN(len(lastingFaults))])
			return
		}
		c.found(size.nodes, size.voters)
		if c.OneIn("plan slow broker", 12) {
			c.faults.slowBroker()
		}
		c.faults.scheduleFaults()
		c.Run(c.Now.Mono + faultTime)
	})
}

func (c *cluster) chooseWorkloads(allowed func(workloadKind) bool) {
	for _, kind := range workloads() {
		if kind.chosen(c.World) && allowed(kind) {
			c.workloads = append(c.workloads, kind.make(c))
		}
	}
}

func newCluster(seed uint64, trace io.Writer) *cluster {
	c := &cluster{World: world.New(seed, trace)}
	c.net = network{c: c}
	c.faults = injector{c: c}
	c.logs = inspector{c: c}
	c.invariants = newInvariants(c)
	c.losses = newLosses(c)
	return c
}

// play runs a script, then heals the cluster and checks the outcome.
func (c *cluster) play(script func()) (r world.Report) {
	defer func() {
		if v := recover(); v != nil {
			c.Violate("panic: %v\n%s", v, debug.Stack())
		}
		r = c.Report()
		for _, site := range append(c.sites, c) {
			for _, n := range site.nodes {
				if n.process != nil {
					n.process.end()
				}
			}
		}
	}()
	script()
	c.faults.heal()
	operator := throttleWatch{c: c}
	c.settle(healTime, func() string {
		operator.observe()
		return c.unsettled()
	})
	for _, w := range c.workloads {
		if c.Violation == "" {
			w.check()
		}
	}
	if c.Violation == "" {
		c.invariants.compareReplicas()
	}
	return r
}

// found starts the brokers and, once all serve, the workloads.
func (c *cluster) found(nodes, voters int) {
	c.voters = voters
	c.maybeFoundOlder()
	for range nodes {
		c.addNode()
	}
	if nodes >= 3 && c.OneIn("plan wrong clock", 4) {
		c.faults.jumpClock(c.anyNode("clock jump"))
		c.Count("wrong clock from the start")
	}
	c.settle(healTime, c.unhealthy)
	for _, w := range c.workloads {
		if c.Violation == "" {
			w.start()
		}
	}
}

// settle runs the simulation until pending returns "", which must happen within limit.
func (c *cluster) settle(limit time.Duration, pending func() string) {
	deadline := c.Now.Mono + limit
	for step := time.Millisecond; c.Violation == ""; step = min(2*step, 20*time.Millisecond) {
		what := pending()
		if what == "" {
			return
		}
		if c.Now.Mono >= deadline {
			c.Violate("no progress for %v: %s", limit, what)
		}
		c.Run(c.Now.Mono + step)
	}
}

// await runs the simulation until op calls done. It is for checks and scripts,
// not for events.
func (c *cluster) await(what string, op func(done func())) {
	op(func() { what = "" })
	c.settle(healTime, func() string { return what })
}

// every calls f at random intervals around mean until the faults end.
func (c *cluster) every(name string, mean time.Duration, f func()) {
	c.After(c.Between(name, mean/8, 2*mean), func() {
		if !c.healed {
			f()
			c.every(name, mean, f)
		}
	})
}

func (c *cluster) unsettled() string {
	for _, w := range c.workloads {
		if what := w.unsettled(); what != "" {
			return cmp.Or(c.unhealthy(), what)
		}
	}
	if what := c.unhealthy(); what != "" {
		return what
	}
	return c.lagging()
}

// unhealthy names a broker or partition that is not in full service.
func (c *cluster) unhealthy() string {
	for _, n := range c.nodes {
		if !n.retired && (!n.serving() || !n.registered() || c.image.Broker(n.id).Fenced) {
			return fmt.Sprintf("node %d is not serving", n.id)
		}
	}
	for id, p := range c.partitions {
		if p.Leader == wire.NoNode || len(p.ISR) < len(p.Replicas) {
			return fmt.Sprintf("%s is not fully replicated: %+v", c.name(id), *p)
		}
	}
	if !c.votersIntact() {
		return "a wiped voter has not been replaced"
	}
	return ""
}

// lagging names a replica of a user topic that has not committed its leader's log.
func (c *cluster) lagging() string {
	for id, p := range c.partitions {
		if id.Topic < wire.FirstUserTopic {
			continue
		}
		leader := c.node(p.Leader).view(id)
		for _, n := range p.Replicas {
			if v := c.node(n).view(id); leader == nil || v == nil || v.End != leader.End || v.Committed != v.End {
				return fmt.Sprintf("%s has not caught up on node %d", c.name(id), n)
			}
		}
	}
	return c.logs.scrub()
}

// partitions yields every partition of the newest image.
func (c *cluster) partitions(yield func(wire.PartitionID, *coord.Partition) bool) {
	for t := range c.image.AllTopics() {
		for n, p := range t.States {
			if !yield(wire.PartitionID{Topic: t.ID, Partition: int32(n)}, p) {
				return
			}
		}
	}
}

func (c *cluster) name(id wire.PartitionID) string {
	if t := c.image.TopicByID(id.Topic); t != nil {
		return fmt.Sprintf("%s/%d", t.Name, id.Partition)
	}
	return id.String()
}

func (c *cluster) node(id wire.NodeID) *node { return c.nodes[id-1] }

func (c *cluster) newID() (id wire.UUID) {
	binary.LittleEndian.PutUint64(id[:], c.Rand("ids").Uint64())
	binary.LittleEndian.PutUint64(id[8:], c.Rand("ids").Uint64())
	return id
}

// votersIntact reports whether every broker counts the voters by the disks they have now.
func (c *cluster) votersIntact() bool {
	for _, n := range c.nodes {
		if !n.serving() || n.retired {
			continue
		}
		members := n.process.b.Quorum().Members
		if len(members.Outgoing) > 0 {
			return false
		}
		for _, v := range members.Voters {
			if b := c.image.Broker(wire.NodeID(v.ID)); b == nil || len(b.Dirs) == 0 || b.Dirs[0].ID != wire.UUID(v.Incarnation) {
				return false
			}
		}
	}
	return true
}
