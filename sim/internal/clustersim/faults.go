package clustersim

import (
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// An injector causes the faults of a run, and keeps them within what the cluster promises to survive.
type injector struct {
	c *cluster
	// wrongClock is the one machine whose wall clock may be wrong, or nil.
	wrongClock   *node
	greatestSkew int64 // of wrongClock so far, in either direction
	// damaged is the broker that has lost data and is not yet back in every ISR.
	damaged  *node
	uncopied uncopiedAudits
	ended    bool // the scheduled faults strike no more
	// rotten is the broker with a corrupted segment. Nothing tells when it has
	// found that, so no other broker loses data afterwards.
	rotten *node
	// expendable names the topics whose workloads can cope with an unclean election,
	// and forfeited is the one that the operator has given up on.
	expendable []string
	forfeited  wire.TopicID
	// aborted lists the producers whose transactions the operator has tried to abort.
	aborted []wire.TxnProducer
}

// A fault is something that can go wrong. A seed enables each kind with a chance of
// one in oneIn, since some bugs show only when other faults stay away.
type fault struct {
	name   string
	oneIn  int
	every  time.Duration
	inject func(inj *injector, n *node) (happened bool)
}

var clusterFaults = []fault{
	{"kill", 2, 1500 * time.Millisecond, (*injector).kill},
	{"power cut", 2, time.Second, (*injector).cutPower},
	{"blackout", 1, 4 * time.Second, (*injector).blackOut},
	{"file system shutdown", 5, time.Second, (*injector).loseCache},
	{"shutdown of all file systems", 2, 4 * time.Second, (*injector).loseAllCaches},
	{"wipe", 4, time.Second, (*injector).wipe},
	{"disk snapshot", 3, 700 * time.Millisecond, (*injector).staleCopy},
	{"clone", 6, 2 * time.Second, (*injector).startClone},
	{"replica folder lost", 8, time.Second, (*injector).loseFolder},
	{"segment corrupted", 3, time.Second, (*injector).corruptSegments},
	{"compacted ahead", 5, time.Second, (*injector).corruptAfterCompaction},
	{"leader corrupted", 6, time.Second, (*injector).corruptLeader},
	{"in-sync replicas lost", 4, 500 * time.Millisecond, (*injector).loseISR},
	{"full disk", 8, 2 * time.Second, (*injector).fillDisk},
	{"no descriptors", 8, time.Second, (*injector).exhaustDescriptors},
	{"stale ISR proposal", 4, 2 * time.Second, (*injector).outdateProposal},
	{"transfer to a lagging follower", 4, time.Second, (*injector).transferWhileLagging},
	{"SIGTERM", 3, 1500 * time.Millisecond, (*injector).terminate},
	{"pause", 3, 2 * time.Second, (*injector).freeze},
	{"one-way partition", 3, 1500 * time.Millisecond, (*injector).cutOneWay},
	{"isolated broker", 4, 3 * time.Second, (*injector).isolate},
	{"connection reset", 3, 150 * time.Millisecond, (*injector).resetConn},
	{"stalled fetcher", 3, 700 * time.Millisecond, (*injector).stallFetcher},
	{"change of fetchers", 2, 200 * time.Millisecond, (*injector).changeFetchers},
	{"armed crash", 4, time.Second, (*injector).armCrash},
	{"failed fsync", 8, 2 * time.Second, (*injector).failSync},
	{"slow disk", 3, time.Second, (*injector).stallDisk},
	{"long flushes", 2, 300 * time.Millisecond, (*injector).prolongFlushes},
	{"long merged flush", 1, 300 * time.Millisecond, (*injector).prolongMerged},
	{"failed syncfs", 8, 2 * time.Second, (*injector).failSyncfs},
	{"limited bandwidth", 6, 3 * time.Second, (*injector).limitBandwidth},
	{"clock jump", 4, 2 * time.Second, (*injector).jumpClock},
}

func (inj *injector) scheduleFaults() {
	c := inj.c
	c.net.jitter = c.OneIn("plan jitter", 2)
	if c.OneIn("plan late commands", 3) {
		c.net.hold = func(_, _ wire.NodeID, req wire.Message) time.Duration {
			if req.API() != peer.APICommand || !c.OneIn("late commands", 3) {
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
			if n := c.anyNode(f.name); !inj.ended && n.process != nil && !n.retired && f.inject(inj, n) {
				c.Count(f.name)
			}
		})
	}
}

// heal injects no further faults. Those under way run out.
func (inj *injector) heal() {
	c := inj.c
	c.Note("healed")
	c.healed = true
	inj.restore()
}

// end is heal for a scenario whose workloads go on.
func (inj *injector) end() {
	inj.ended = true
	inj.restore()
}

func (inj *injector) restore() {
	c := inj.c
	c.net.jitter, c.net.hold = false, nil
	for _, n := range c.nodes {
		n.slowDown(handicap{})
		if n.diskFaulty {
			n.crash(false)
		}
		if !n.retired {
			n.start()
		}
	}
}

// faultLength draws a duration that may or may not outlast a broker's session.
func (inj *injector) faultLength() time.Duration {
	c := inj.c
	if !c.standalone() && c.OneIn("fault length", 2) {
		return c.Between("fault length", 2*time.Second, 4*time.Second)
	}
	return c.Between("fault length", 20*time.Millisecond, time.Second)
}

// mayDamage reports whether the cluster must survive a loss of data on n, and if
// so counts n as damaged.
func (inj *injector) mayDamage(n *node) bool {
	if d := inj.damaged; inj.c.blackouts || d != nil && d != n && (d.diskFaulty || d == inj.rotten || inj.c.unhealthy() != "") {
		return false
	}
	if inj.uncopied.includes(n) {
		return false
	}
	inj.damaged = n
	inj.uncopied.noteLoss(n)
	return true
}

func (inj *injector) mayCutPower(n *node) bool { return inj.c.blackouts || inj.mayDamage(n) }

func (inj *injector) kill(n *node) bool {
	n.crash(false)
	n.restartLater()
	return true
}

func (inj *injector) cutPower(n *node) bool {
	if !inj.mayCutPower(n) {
		return false
	}
	n.crash(true)
	n.restartLater()
	return true
}

func (inj *injector) blackOut(*node) bool {
	for _, n := range inj.c.nodes {
		if inj.c.blackouts && !n.retired {
			inj.cutPower(n)
		}
	}
	return inj.c.blackouts
}

// loseCache shuts a file system down. Its broker is killed at once, or has time to notice.
func (inj *injector) loseCache(n *node) bool {
	if !inj.mayCutPower(n) {
		return false
	}
	c, p := inj.c, n.process
	n.shutDownFS()
	if p == nil || c.OneIn("remount", 2) {
		return inj.kill(n)
	}
	c.After(c.Between("remount", 0, time.Second), func() {
		if !p.dead {
			inj.kill(n)
		}
	})
	return true
}

func (inj *injector) loseAllCaches(*node) bool {
	for _, n := range inj.c.nodes {
		if inj.c.blackouts && !n.retired {
			inj.loseCache(n)
		}
	}
	return inj.c.blackouts
}

func (inj *injector) wipe(n *node) bool {
	if !inj.mayDamage(n) {
		return false
	}
	inj.kill(n)
	inj.c.Note("wipe", int64(n.id))
	n.fs = vfs.NewMemFS(inj.c.Rand("disks").Uint64())
	return true
}

func (inj *injector) loseFolder(n *node) bool {
	topics := inj.c.image.Topics()
	if len(topics) == 0 || !inj.mayDamage(n) {
		return false
	}
	inj.kill(n)
	folder := dataDir + "/topics/" + topics[inj.c.Rand("folder").IntN(len(topics))].Name
	inj.c.Note("lose "+folder, int64(n.id))
	return n.fs.RemoveAll(folder) == nil && n.fs.SyncDir(dataDir+"/topics") == nil
}

func (inj *injector) fillDisk(n *node) bool {
	c := inj.c
	total, free, err := n.fs.Space(dataDir)
	if err != nil {
		return false
	}
	c.Note("disk full", int64(n.id))
	n.fs.SetCapacity(total - free + max(c.Rand("full disk").Int64N(32)-16, 0)<<12)
	d := inj.faultLength()
	c.losses.disturb(n.id, d)
	c.After(d, func() {
		c.Note("disk has space", int64(n.id))
		n.fs.SetCapacity(0)
	})
	return true
}

// exhaustDescriptors fails, for a while, some or all of the calls on replicas'
// files that need a descriptor.
func (inj *injector) exhaustDescriptors(n *node) bool {
	c := inj.c
	until, oneIn := c.Now.Mono+inj.faultLength(), 1+c.Rand("descriptors").IntN(8)
	c.Note("no descriptors", int64(n.id), until.Milliseconds())
	c.losses.disturb(n.id, until-c.Now.Mono)
	n.fs.BeforeOp(func(op vfs.Op) error {
		opens := op.Kind == vfs.OpOpen || op.Kind == vfs.OpSyncDir || op.Kind == vfs.OpReadDir
		if opens && c.Now.Mono < until && !c.healed && !c.logs.inspecting && n.serving() && strings.Contains(op.Name, "/partition-") && c.OneIn("descriptors", oneIn) {
			return syscall.EMFILE
		}
		return nil
	})
	return true
}

// outdateProposal restarts a broker, delays the proposals that would add it back
// to the ISRs, and cuts its power meanwhile. Independent faults rarely line up so.
func (inj *injector) outdateProposal(n *node) bool {
	c := inj.c
	if c.unhealthy() != "" || !inj.mayCutPower(n) {
		return false
	}
	previous, release, cut := c.net.hold, c.Now.Mono+1500*time.Millisecond, false
	c.net.hold = func(from, to wire.NodeID, req wire.Message) time.Duration {
		switch left := release - c.Now.Mono; {
		case left > 0 && from != n.id && req.API() == peer.APICommand:
			return left
		case left > 0 && cut && from == n.id && req.API() == peer.APIReplicaFetch:
			return left + 100*time.Millisecond
		case previous != nil:
			return previous(from, to, req)
		}
		return 0
	}
	n.crash(false)
	n.start()
	c.After(700*time.Millisecond, func() {
		if cut = !c.healed && !n.retired && inj.mayCutPower(n); cut {
			n.crash(true)
			n.start()
		}
	})
	return true
}

// transferWhileLagging delays the fetches from a broker, too briefly to count as a fault
// of it, and meanwhile has it hand over its partitions.
func (inj *injector) transferWhileLagging(n *node) bool {
	c := inj.c
	const lag = 800 * time.Millisecond
	previous, release := c.net.hold, c.Now.Mono+lag
	c.net.hold = func(from, to wire.NodeID, req wire.Message) time.Duration {
		switch left := release - c.Now.Mono; {
		case left > 0 && to == n.id && req.API() == peer.APIReplicaFetch:
			return left
		case previous != nil:
			return previous(from, to, req)
		}
		return 0
	}
	c.After(lag-50*time.Millisecond, func() {
		for id, p := range c.partitions {
			if !c.healed && p.Leader == n.id && slices.Contains(inj.expendable, c.image.TopicByID(id.Topic).Name) {
				req := &wire.AlterClusterRequest{Action: wire.ClusterTransferLeader, Partition: id, Node: wire.NoNode}
				c.newClient().call(n.id, req, new(wire.AlterClusterResponse), func(error) {})
			}
		}
	})
	return true
}

func (inj *injector) terminate(n *node) bool {
	if !n.serving() || n.process.paused {
		return false
	}
	n.process.stop()
	return true
}

func (inj *injector) freeze(n *node) bool {
	if n.process.paused {
		return false
	}
	n.process.pause(inj.faultLength(), inj.c.OneIn("suspend", 4))
	return true
}

func (inj *injector) cutOneWay(n *node) bool {
	c := inj.c
	from, to := n.id, wire.NodeID(c.Rand("cut").IntN(len(c.nodes)+1))
	if c.OneIn("cut", 2) {
		from, to = to, from
	}
	if from != to {
		c.net.cut(from, to, inj.faultLength())
	}
	return from != to
}

// isolate cuts a broker off from the others. Clients still reach it.
func (inj *injector) isolate(n *node) bool {
	inj.isolateFor(n, inj.faultLength())
	return true
}

func (inj *injector) isolateFor(n *node, d time.Duration) {
	for _, other := range inj.c.nodes {
		if other != n {
			inj.c.net.cut(n.id, other.id, d)
			inj.c.net.cut(other.id, n.id, d)
		}
	}
}

func (inj *injector) resetConn(n *node) bool {
	conns := n.process.conns
	if len(conns) > 0 {
		conns[inj.c.Rand("reset").IntN(len(conns))].reset()
	}
	return len(conns) > 0
}

func (inj *injector) armCrash(n *node) bool {
	if n.diskFaulty {
		return false
	}
	n.diskFaulty = true
	n.fs.StopAfter(inj.c.Rand("armed crash").IntN(40))
	return true
}

func (inj *injector) failSync(n *node) bool {
	if n.diskFaulty || !inj.c.standalone() && !inj.mayDamage(n) {
		return false
	}
	inj.c.Note("an fsync will fail", int64(n.id))
	n.diskFaulty = true
	n.fs.Fail(vfs.OpSync, 1+inj.c.Rand("fsync").IntN(4), syscall.EIO)
	return true
}

func (inj *injector) stallDisk(n *node) bool {
	n.stalledUntil = inj.c.Now.Mono + inj.faultLength()/2
	return true
}
