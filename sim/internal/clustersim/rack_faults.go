package clustersim

import (
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A layout has one letter for the rack of each broker. The first three are the founders.
type layout string

const witnessRack = 'w'

var (
	twoSiteLayouts   = []layout{"aabbw", "abwab", "aabbbw"}
	threeSiteLayouts = []layout{"abc", "aabbcc"}
)

func (l layout) hasWitness() bool { return slices.Contains([]byte(l), witnessRack) }

// A rackRun is a cluster that is stretched over sites, with min.insync.racks=2 as its default.
type rackRun struct {
	*cluster
	canaries *canaries // nil under random faults
}

// A rackScript is what happens to the sites.
type rackScript struct {
	name    string
	lasting bool // it has one fault at a time, so canaries bound the stalls
	play    func(rackRun)
}

var rackScripts = []rackScript{
	{"sites cut", true, rackRun.cutSites},
	{"site lost after a cut", true, rackRun.cutAndLose},
	{"site isolated", true, rackRun.isolateSite},
	{"sites under random faults", false, rackRun.mixFaults},
}

// runRacks draws a layout and a script.
func runRacks(seed uint64, trace io.Writer) world.Report {
	c := newCluster(seed, trace)
	r, layouts := c.Rand("plan sites"), slices.Concat(twoSiteLayouts, threeSiteLayouts)
	return c.playRacks(layouts[r.IntN(len(layouts))], rackScripts[r.IntN(len(rackScripts))], true)
}

// playRacks runs a script beside the records workload and, if mixed, a choice of the others.
func (c *cluster) playRacks(l layout, script rackScript, mixed bool) world.Report {
	r := rackRun{cluster: c}
	c.layout, c.lasting = l, script.lasting
	c.blackouts = !c.lasting && c.OneIn("plan", 4)
	c.configure = append(c.configure, func(config *broker.Config, _ *broker.Env) { config.Witness = l[config.Node-1] == witnessRack })
	return c.play(func() {
		c.Note(fmt.Sprint(script.name, " in ", l))
		c.Count(script.name)
		c.workloads = append(c.workloads, stretching{r})
		c.chooseWorkloads(func(k workloadKind) bool { return k.oneIn == 1 || mixed && !k.bringsFaults() })
		if c.lasting {
			r.canaries = &canaries{c: c, source: c}
			c.workloads = append(c.workloads, r.canaries)
			defer c.faults.endLasting()
		}
		c.found(len(l), 3)
		if c.lasting {
			c.settle(healTime, func() string { return r.canaries.waiting(0) })
			r.pass(0, 500*time.Millisecond)
		}
		if c.Violation == "" {
			script.play(r)
		}
	})
}

// stretching is the first workload: it prepares the cluster for the others.
type stretching struct{ rackRun }

func (w stretching) start() {
	w.settle(maxStall, w.unsettled)
	if t := w.image.TopicByID(coord.AuditTopic); t != nil { // the founders may have placed it before the others joined
		w.spreadOut(wire.PartitionID{Topic: t.ID})
	}
	w.setMinRacks(2)
	w.invariants.onTwoRacks = true
}

func (w stretching) unsettled() string {
	for _, n := range w.nodes {
		if !n.serving() {
			continue
		}
		members, racks := n.process.b.Quorum().Members, map[string]bool{}
		for _, v := range members.Voters {
			racks[w.rackOf(wire.NodeID(v.ID))] = true
		}
		if len(racks) < 3 || len(members.Outgoing) > 0 {
			return "the voters are not in three racks"
		}
	}
	return ""
}

func (stretching) check() {}

// spreadOut gives a partition one replica in each of three sites, or two in each of two.
func (r rackRun) spreadOut(id wire.PartitionID) {
	a, b := r.site('a'), r.site('b')
	move := wire.PartitionMove{ID: id, Replicas: []wire.NodeID{a[0].id, b[0].id}}
	if r.layout.hasWitness() {
		move.Replicas = append(move.Replicas, a[1].id, b[1].id)
	} else {
		move.Replicas = append(move.Replicas, r.site('c')[0].id)
	}
	r.request(&wire.AlterClusterRequest{Request: r.newID(), Action: wire.ClusterMove, Moves: []wire.PartitionMove{move}})
	r.settle(healTime, r.unhealthy)
}

func (r rackRun) request(req wire.Message) {
	r.await(fmt.Sprintf("%+v", req), func(done func()) {
		r.newClient().insist(req, req.API().NewResponse(), func(err error) {
			r.expect(err)
			done()
		})
	})
}

func (r rackRun) setMinRacks(racks int) {
	r.Note("set min.insync.racks", int64(racks))
	r.invariants.onTwoRacks = false
	set := []wire.Setting{{Key: coord.KeyMinRacks, Value: fmt.Sprint(racks)}}
	r.request(&wire.AlterTopicRequest{Request: r.newID(), Action: wire.TopicSetDefaults, Set: set})
}

func (r rackRun) pass(least, most time.Duration) { r.Run(r.Now.Mono + r.Between("sites", least, most)) }

func (r rackRun) site(rack byte) []*node {
	return slices.DeleteFunc(slices.Clone(r.nodes), func(n *node) bool { return r.layout[n.id-1] != rack })
}

func (r rackRun) anySite() []*node { return r.site("ab"[r.Rand("sites").IntN(2)]) }

// cut separates two groups of brokers until endLasting. Clients reach both.
func (r rackRun) cut(some, others []*node) {
	r.Note("cut off the site of node", int64(some[0].id), int64(len(others)))
	for _, n := range some {
		for _, other := range others {
			if !slices.Contains(some, other) {
				r.net.cuts[n.id][other.id]++
				r.net.cuts[other.id][n.id]++
				r.losses.disturb(n.id, healTime)
				r.losses.disturb(other.id, healTime)
			}
		}
	}
}

// goOn does what the manual asks of an operator, and expects every service to return.
func (r rackRun) goOn() {
	if r.layout.hasWitness() {
		r.setMinRacks(1)
	}
	r.expectService()
}

// expectService gives the canaries maxStall from now.
func (r rackRun) expectService() {
	began := r.Now.Mono
	for _, k := range r.canaries.all {
		k.began = began
	}
	r.settle(healTime, func() string { return r.canaries.waiting(began + reactionTime) })
}

// cutSites leaves both sites their link to the third. The operator may act at any time, even before.
func (r rackRun) cutSites() {
	if r.OneIn("sites", 4) {
		r.setMinRacks(1)
	}
	r.cut(r.site('a'), r.site('b'))
	r.pass(0, 8*time.Second)
	r.goOn()
	if !r.layout.hasWitness() || r.Violation != "" {
		return
	}
	// For a while the side in charge has fewer brokers than the other.
	n := r.node(r.image.TopicByID(r.canaries.topic).States[0].Leader)
	n.crash(false)
	r.pass(4*time.Second, 5*time.Second)
	n.start()
	r.await("a topic", func(done func()) { r.createTopic("late", 4, nil, func(wire.TopicID) { done() }) })
	r.expectService()
	for id, p := range r.partitions {
		if p.LeaderEpoch > 0 && p.Leader != wire.NoNode && r.rackOf(p.Leader) != r.rackOf(n.id) {
			r.Violate("%s is led by node %d, on the other side of the cut from node %d", r.name(id), p.Leader, n.id)
		}
	}
}

// cutAndLose destroys a site, disks included. In one of four runs no cut comes first.
func (r rackRun) cutAndLose() {
	if !r.OneIn("sites", 4) {
		r.cut(r.site('a'), r.site('b'))
		r.pass(0, 12*time.Second)
	}
	for _, n := range r.anySite() {
		n.crash(true)
		n.fs = vfs.NewMemFS(r.Rand("disks").Uint64())
	}
	r.pass(0, 2*time.Second) // the site may not even have missed a heartbeat
	r.goOn()
}

func (r rackRun) isolateSite() {
	r.cut(r.anySite(), r.nodes)
	r.pass(0, 4*time.Second)
	r.goOn()
}

// mixFaults adds passing cuts and crashes of whole sites, and changes of the setting, to the usual faults.
func (r rackRun) mixFaults() {
	r.faults.scheduleFaults()
	r.every("site cut", 3*time.Second, func() {
		d := r.faults.faultLength()
		for _, a := range r.site('a') {
			for _, b := range r.site('b') {
				r.net.cut(a.id, b.id, d)
				r.net.cut(b.id, a.id, d)
			}
		}
	})
	r.every("site crash", 5*time.Second, func() {
		for _, n := range r.anySite() {
			r.faults.kill(n)
		}
	})
	if r.OneIn("plan changes of min.insync.racks", 2) {
		r.invariants.onTwoRacks = false
		r.every("min.insync.racks", time.Second, func() {
			set := []wire.Setting{{Key: coord.KeyMinRacks, Value: fmt.Sprint(1 + r.Rand("sites").IntN(2))}}
			r.newClient().callAny(&wire.AlterTopicRequest{Action: wire.TopicSetDefaults, Set: set}, new(wire.AlterTopicResponse), func(error) {})
		})
	}
	r.Run(r.Now.Mono + faultTime)
}

// checkTwoRacks verifies that a record which has just been seen committed is in two racks. A replica
// that cannot be inspected, or whose broker has lost data, gets the benefit of the doubt.
func (inv *invariants) checkTwoRacks(id wire.PartitionID, at commit) {
	c, racks := inv.c, map[string]bool{}
	if !inv.onTwoRacks || c.blackouts || c.losses.mayHaveLost(id, at) {
		return
	}
	for _, n := range c.image.Partition(id).Replicas {
		if v := c.node(n).view(id); v == nil || v.End >= at.end || c.node(n) == c.faults.damaged {
			racks[c.rackOf(n)] = true
		}
	}
	if len(racks) < 2 {
		c.Violate("%s: offsets below %d are committed, but not in two racks", c.name(id), at.end)
	}
}
