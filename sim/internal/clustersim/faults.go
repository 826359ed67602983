package clustersim

import (
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// A fault is something that can go wrong. A seed enables each kind with a chance of
// one in oneIn, since some bugs show only when other faults stay away.
type fault struct {
	name   string
	oneIn  int
	every  time.Duration
	inject func(c *cluster, n *node) (happened bool)
}

var clusterFaults = []fault{
	{"kill", 2, 1500 * time.Millisecond, (*cluster).kill},
	{"power cut", 2, time.Second, (*cluster).cutPower},
	{"blackout", 1, 4 * time.Second, (*cluster).blackOut},
	{"wipe", 4, time.Second, (*cluster).wipe},
	{"disk snapshot", 3, 700 * time.Millisecond, staleCopy},
	{"clone", 6, 2 * time.Second, startClone},
	{"replica folder lost", 8, time.Second, (*cluster).loseFolder},
	{"segment corrupted", 3, time.Second, (*cluster).corruptSegments},
	{"compacted ahead", 5, time.Second, (*cluster).corruptAfterCompaction},
	{"in-sync replicas lost", 4, 500 * time.Millisecond, (*cluster).loseISR},
	{"full disk", 8, 2 * time.Second, (*cluster).fillDisk},
	{"no descriptors", 8, time.Second, (*cluster).exhaustDescriptors},
	{"stale ISR proposal", 4, 2 * time.Second, (*cluster).outdateProposal},
	{"transfer to a lagging follower", 4, time.Second, transferWhileLagging},
	{"SIGTERM", 3, 1500 * time.Millisecond, (*cluster).terminate},
	{"pause", 3, 2 * time.Second, (*cluster).freeze},
	{"one-way partition", 3, 1500 * time.Millisecond, (*cluster).cutOneWay},
	{"isolated broker", 4, 3 * time.Second, (*cluster).isolate},
	{"connection reset", 3, 150 * time.Millisecond, (*cluster).resetConn},
	{"armed crash", 4, time.Second, (*cluster).armCrash},
	{"failed fsync", 8, 2 * time.Second, (*cluster).failSync},
	{"slow disk", 3, time.Second, (*cluster).stallDisk},
	{"limited bandwidth", 6, 3 * time.Second, (*cluster).limitBandwidth},
	{"clock jump", 4, 2 * time.Second, (*cluster).jumpClock},
}

func (c *cluster) scheduleFaults() {
	c.net.jitter = c.OneIn("plan jitter", 2)
	if c.OneIn("plan late commands", 3) {
		c.net.hold = func(_, _ wire.NodeID, req wire.Message) time.Duration {
			if req.API() != wire.APICommand || !c.OneIn("late commands", 3) {
				return 0
			}
			return c.Between("late commands", 0, 1500*time.Millisecond)
		}
	}
	faults := clusterFaults
	if c.standalone() {
		faults = standaloneFaults
	}
	for _, f := range faults {
		if !c.OneIn("plan "+f.name, f.oneIn) {
			continue
		}
		c.every(f.name, f.every, func() {
			if n := c.anyNode(f.name); n.process != nil && !n.retired && f.inject(c, n) {
				c.Count(f.name)
			}
		})
	}
}

// heal injects no further faults. Those under way run out.
func (c *cluster) heal() {
	c.Note("healed")
	c.healed, c.net.jitter, c.net.hold = true, false, nil
	for _, n := range c.nodes {
		if n.diskFaulty {
			n.crash(false)
		}
		if !n.retired {
			n.start()
		}
	}
}

// faultLength draws a duration that may or may not outlast a broker's session.
func (c *cluster) faultLength() time.Duration {
	if !c.standalone() && c.OneIn("fault length", 2) {
		return c.Between("fault length", 2*time.Second, 4*time.Second)
	}
	return c.Between("fault length", 20*time.Millisecond, time.Second)
}

// mayDamage reports whether the cluster must survive a loss of data on n, and if
// so counts n as damaged.
func (c *cluster) mayDamage(n *node) bool {
	if d := c.damaged; c.blackouts || d != nil && d != n && (d.diskFaulty || d == c.rotten || c.unhealthy() != "") {
		return false
	}
	c.damaged = n
	return true
}

func (c *cluster) mayCutPower(n *node) bool { return c.blackouts || c.mayDamage(n) }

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

func (c *cluster) kill(n *node) bool {
	n.crash(false)
	n.restartLater()
	return true
}

func (c *cluster) cutPower(n *node) bool {
	if !c.mayCutPower(n) {
		return false
	}
	n.crash(true)
	n.restartLater()
	return true
}

func (c *cluster) blackOut(*node) bool {
	for _, n := range c.nodes {
		if c.blackouts && !n.retired {
			c.cutPower(n)
		}
	}
	return c.blackouts
}

func (c *cluster) wipe(n *node) bool {
	if !c.mayDamage(n) {
		return false
	}
	c.kill(n)
	c.Note("wipe", int64(n.id))
	n.fs = storage.NewMemFS(c.Rand("disks").Uint64())
	return true
}

func (c *cluster) loseFolder(n *node) bool {
	topics := c.image.Topics()
	if len(topics) == 0 || !c.mayDamage(n) {
		return false
	}
	c.kill(n)
	folder := dataDir + "/topics/" + topics[c.Rand("folder").IntN(len(topics))].Name
	c.Note("lose "+folder, int64(n.id))
	return n.fs.RemoveAll(folder) == nil && n.fs.SyncDir(dataDir+"/topics") == nil
}

func (c *cluster) fillDisk(n *node) bool {
	total, free, err := n.fs.Space(dataDir)
	if err != nil {
		return false
	}
	c.Note("disk full", int64(n.id))
	n.fs.SetCapacity(total - free + max(c.Rand("full disk").Int64N(32)-16, 0)<<12)
	d := c.faultLength()
	c.disturb(n.id, d)
	c.After(d, func() {
		c.Note("disk has space", int64(n.id))
		n.fs.SetCapacity(0)
	})
	return true
}

// exhaustDescriptors fails, for a while, some or all of the calls on replicas'
// files that need a descriptor.
func (c *cluster) exhaustDescriptors(n *node) bool {
	until, oneIn := c.Now.Mono+c.faultLength(), 1+c.Rand("descriptors").IntN(8)
	c.Note("no descriptors", int64(n.id), until.Milliseconds())
	c.disturb(n.id, until-c.Now.Mono)
	n.fs.BeforeOp(func(op storage.Op) error {
		opens := op.Kind == storage.OpOpen || op.Kind == storage.OpSyncDir || op.Kind == storage.OpReadDir
		if opens && c.Now.Mono < until && !c.healed && !c.inspecting && n.serving() && strings.Contains(op.Name, "/partition-") && c.OneIn("descriptors", oneIn) {
			return syscall.EMFILE
		}
		return nil
	})
	return true
}

// outdateProposal restarts a broker, delays the proposals that would add it back
// to the ISRs, and cuts its power meanwhile. Independent faults rarely line up so.
func (c *cluster) outdateProposal(n *node) bool {
	if c.unhealthy() != "" || !c.mayCutPower(n) {
		return false
	}
	previous, release, cut := c.net.hold, c.Now.Mono+1500*time.Millisecond, false
	c.net.hold = func(from, to wire.NodeID, req wire.Message) time.Duration {
		switch left := release - c.Now.Mono; {
		case left > 0 && from != n.id && req.API() == wire.APICommand:
			return left
		case left > 0 && cut && from == n.id && req.API() == wire.APIReplicaFetch:
			return left + 100*time.Millisecond
		case previous != nil:
			return previous(from, to, req)
		}
		return 0
	}
	n.crash(false)
	n.start()
	c.After(700*time.Millisecond, func() {
		if cut = !c.healed && !n.retired && c.mayCutPower(n); cut {
			n.crash(true)
			n.start()
		}
	})
	return true
}

// transferWhileLagging delays the fetches from a broker, too briefly to count as a fault
// of it, and meanwhile has it hand over its partitions.
func transferWhileLagging(c *cluster, n *node) bool {
	const lag = 800 * time.Millisecond
	previous, release := c.net.hold, c.Now.Mono+lag
	c.net.hold = func(from, to wire.NodeID, req wire.Message) time.Duration {
		switch left := release - c.Now.Mono; {
		case left > 0 && to == n.id && req.API() == wire.APIReplicaFetch:
			return left
		case previous != nil:
			return previous(from, to, req)
		}
		return 0
	}
	c.After(lag-50*time.Millisecond, func() {
		for id, p := range c.partitions {
			if !c.healed && p.Leader == n.id && slices.Contains(c.expendable, c.image.TopicByID(id.Topic).Name) {
				req := &wire.AlterClusterRequest{Action: wire.ClusterTransferLeader, Partition: id, Node: wire.NoNode}
				c.newClient().call(n.id, req, new(wire.AlterClusterResponse), func(error) {})
			}
		}
	})
	return true
}

func (c *cluster) terminate(n *node) bool {
	if !n.serving() || n.process.paused {
		return false
	}
	n.process.stop()
	return true
}

func (c *cluster) freeze(n *node) bool {
	if n.process.paused {
		return false
	}
	n.process.pause(c.faultLength(), c.OneIn("suspend", 4))
	return true
}

func (c *cluster) cutOneWay(n *node) bool {
	from, to := n.id, wire.NodeID(c.Rand("cut").IntN(len(c.nodes)+1))
	if c.OneIn("cut", 2) {
		from, to = to, from
	}
	if from != to {
		c.cut(from, to, c.faultLength())
	}
	return from != to
}

// isolate cuts a broker off from the others. Clients still reach it.
func (c *cluster) isolate(n *node) bool {
	c.isolateFor(n, c.faultLength())
	return true
}

func (c *cluster) isolateFor(n *node, d time.Duration) {
	for _, other := range c.nodes {
		if other != n {
			c.cut(n.id, other.id, d)
			c.cut(other.id, n.id, d)
		}
	}
}

func (c *cluster) resetConn(n *node) bool {
	conns := n.process.conns
	if len(conns) > 0 {
		conns[c.Rand("reset").IntN(len(conns))].reset()
	}
	return len(conns) > 0
}

func (c *cluster) armCrash(n *node) bool {
	if n.diskFaulty {
		return false
	}
	n.diskFaulty = true
	n.fs.StopAfter(c.Rand("armed crash").IntN(40))
	return true
}

func (c *cluster) failSync(n *node) bool {
	if n.diskFaulty || !c.standalone() && !c.mayDamage(n) {
		return false
	}
	c.Note("an fsync will fail", int64(n.id))
	n.diskFaulty = true
	n.fs.Fail(storage.OpSync, 1+c.Rand("fsync").IntN(4), syscall.EIO)
	return true
}

func (c *cluster) stallDisk(n *node) bool {
	n.stalledUntil = c.Now.Mono + c.faultLength()/2
	return true
}
