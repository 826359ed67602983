package clustersim

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/sim/internal/world"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	dataDir     = "data"
	clientPort  = 7400
	peerPort    = 7401
	replicaPort = 7402
	clonePort   = 7403
	kafkaPort   = 9092
	// idlePoll is how often an idle broker's timers are looked at: three times
	// per tick of Raft and of the failure detector.
	idlePoll = 17 * time.Millisecond
)

// A node is one machine.
type node struct {
	c        *cluster
	id       wire.NodeID
	fs       *vfs.MemFS
	boot     int
	off      bool     // without power, so it does not even refuse connections
	retired  bool     // set by a workload before it decommissions the broker
	process  *process // nil while the broker is down
	original *process // not nil for a clone, which is not among the cluster's nodes
	rate     int64    // of its monotonic clock, in percent
	skew     int64    // of its wall clock, ms

	stalledUntil   time.Duration // no flush completes before
	prolongedUntil time.Duration // see prolongFlushes
	prolongsNext   bool          // see prolongMerged
	disturbedUntil time.Duration // see cluster.disturb
	diskFaulty     bool          // a disk fault is armed, so the process may give up
	fsDown         bool          // see shutDownFS
	rolledBack     bool          // its disk was replaced by an older snapshot
	hasStray       bool          // see plantStray

	handicap handicap
	slowed   bool // it has had one
}

// A process is one run of a broker.
type process struct {
	*node
	b           *broker.Broker
	incarnation wire.UUID
	// broker.New runs as a coroutine, which yields wherever a real one would wait.
	resume func() (struct{}, bool)
	abort  func()

	ready, stopping, stopped, dead bool

	failure      error // of the start
	paused       bool
	resumedAt    time.Duration // after its last pause
	suspended    time.Duration // missed by its monotonic clock
	scheduled    bool          // a step is
	metadataIdle bool          // nothing has happened that could give the metadata loop work
	conns        []*conn
	tasks        []*task
	atExit       []func()
	serveKafka   func(net.Conn) // nil without a Kafka listener
	series       fsyncSeries
	afterSync    func(vfs.Op) // see stepWithHook
}

// addNode adds a machine and starts a broker on it. Those after the voters join.
func (c *cluster) addNode() *node {
	n := &node{c: c, id: wire.NodeID(len(c.nodes) + 1), rate: 100, fs: vfs.NewMemFS(c.Rand("disks").Uint64())}
	c.nodes = append(c.nodes, n)
	if c.OneIn("clocks", 4) && !c.evenClocks {
		n.rate = 90 + c.Rand("clocks").Int64N(21)
	}
	c.After(c.Between("start", 0, 20*time.Millisecond), n.start)
	return n
}

func address(id wire.NodeID, port int) string { return fmt.Sprintf("n%d:%d", id, port) }

func (n *node) config() broker.Config {
	config := broker.DefaultConfig()
	config.Auth, config.HTTPRecords = "none", "local" // the addresses are not those of loopback
	config.Rack = n.c.rackOf(n.id)
	config.Audit = runs[*audits](n.c)
	config.Node, config.DataDirs, config.Reserve = n.id, []string{dataDir}, 64<<10
	config.Journal = []int64{0, 16 << 10, 64 << 10, 64 << 10, 256 << 10, 256 << 10, 1 << 20}[n.c.Seed%7]
	config.Listen, config.PeerListen = address(n.id, clientPort), address(n.id, peerPort)
	if n.original != nil {
		config.PeerListen = address(n.id, clonePort)
	}
	if n.c.standalone() {
		config.PeerListen = ""
		return config
	}
	config.ReplicaFetchers = n.c.faults.drawFetchers()
	if int(n.id) > n.c.voters {
		config.Join = address(1, peerPort)
		return config
	}
	for id := range wire.NodeID(n.c.voters) {
		config.Peers = append(config.Peers, broker.PeerAddr{Node: id + 1, Addr: address(id+1, peerPort)})
	}
	return config
}

// start runs the broker on what the disk holds, unless it is running.
func (n *node) start() {
	if n.process != nil {
		return
	}
	c, p := n.c, &process{node: n}
	c.Note("start", int64(n.id))
	n.process, n.off = p, false
	c.net.resumeNetwork()
	n.fs.AfterOp(p.afterDiskOp)
	if c.standalone() {
		c.durability.beforeStart(n)
	}
	config, env := n.config(), broker.Env{
		FS: n.fs, Dial: p, Boot: fmt.Sprint(n.boot), Manual: true, Log: c.Logger(fmt.Sprintf("n%d ", n.id)),
		NewID: p.newID, Now: p.now, Built: time.UnixMilli(world.WallBegin), Connect: p.connect, Probe: p.probe, SnapshotEvery: 8 << (c.Seed % 5), TidyEvery: time.Second,
	}
	for _, f := range c.configure {
		f(&config, &env)
	}
	p.resume, p.abort = iter.Pull(func(yield func(struct{}) bool) {
		env.Yield = func(b *broker.Broker) bool {
			p.b = b
			return yield(struct{}{})
		}
		b, err := broker.New(config, env)
		p.b, p.failure, p.ready = cmp.Or(b, p.b), err, err == nil
		if p.ready && c.standalone() {
			c.durability.afterStart(p)
		}
	})
	p.afterWork()
	p.poll()
}

// newID relies on a broker drawing its incarnation first.
func (p *process) newID() wire.UUID {
	id := p.c.newID()
	p.incarnation = cmp.Or(p.incarnation, id)
	return id
}

func (p *process) now() mem.Now {
	return mem.Now{Mono: (p.c.Now.Mono - p.suspended) * time.Duration(p.rate) / 100, Wall: p.c.Now.Wall + p.skew}
}

func (n *node) serving() bool { return n.process != nil && n.process.ready && !n.process.stopping }

// registered reports whether the metadata speaks of the process that runs now.
func (n *node) registered() bool {
	b := n.c.image.Broker(n.id)
	return n.process != nil && b != nil && b.Incarnation == n.process.incarnation
}

// view returns the state of the node's replica, or nil if it is not open.
func (n *node) view(id wire.PartitionID) *repl.View {
	if n.process == nil || n.process.b.Set() == nil {
		return nil
	}
	if p := n.process.b.Set().Replica(id); p != nil && p.View().Err == nil {
		return p.View()
	}
	return nil
}

func (p *process) poll() {
	if !p.dead {
		p.step()
		p.c.After(idlePoll, p.poll)
	}
}

// received follows the arrival of a message. Most carry records, and sparing the
// metadata loop those makes a run much faster.
func (p *process) received(api wire.API) {
	p.metadataIdle = p.metadataIdle && (api == wire.APIProduce || api == wire.APIFetch || api == peer.APIReplicaFetch)
	p.wake()
}

// wake schedules a step soon.
func (p *process) wake() {
	if p.scheduled {
		return
	}
	p.scheduled = true
	p.c.After(p.c.Between("step", 0, 300*time.Microsecond), func() {
		p.scheduled = false
		p.step()
	})
}

// step runs a random subset of what the broker can do, in random order.
func (p *process) step() {
	if p.dead || p.paused || p.endsAsClone() {
		return
	}
	c, r := p.c, p.c.Rand("step")
	c.steps = p.b.Steps(c.steps[:0])
	r.Shuffle(len(c.steps), func(i, j int) { c.steps[i], c.steps[j] = c.steps[j], c.steps[i] })
	more := p.appendInsideFlush(c.steps)
	for _, s := range c.steps {
		switch {
		case startsFlush(s) && c.Now.Mono < max(p.stalledUntil, p.prolongedUntil):
		case p.withholds(s):
		case s.Kind == broker.StepCoord:
			p.metadataIdle = p.metadataIdle || !p.b.Step(s)
			more = more || !p.metadataIdle
		case r.IntN(8) == 0:
			more = true
		default:
			p.b.Step(s)
			more, p.metadataIdle = true, p.metadataIdle && s.Kind == broker.StepSet
		}
	}
	if p.runTasks() {
		more, p.metadataIdle = true, false
	}
	if p.afterWork(); more {
		p.wake()
	}
}

// afterWork continues the start, and notices when the process has ended.
func (p *process) afterWork() {
	c := p.c
	if !p.ready {
		p.resume()
		p.metadataIdle = false
	} else {
		p.failure = p.b.Fatal()
	}
	switch {
	case p.endsAsClone():
	case p.diskStopped():
		c.Count("crash inside a disk operation")
		p.crash(c.OneIn("power", 2) && c.faults.mayCutPower(p.node))
		p.restartLater()
	case p.failure != nil && p.retired:
		p.crash(false)
	case errors.Is(p.failure, broker.ErrRejoin):
		p.crash(false)
		p.restartLater()
	case p.failure != nil:
		if !p.diskFaulty && !p.outOfSpace() {
			c.Violate("node %d gave up: %v", p.id, p.failure)
		}
		c.Count("broker gave up on its disk")
		p.crash(false)
		p.restartLater()
	case p.stopped:
		err := p.b.Close()
		if err != nil && !p.diskFaulty && c.Seen["full disk"]+c.Seen["no descriptors"] == 0 {
			c.Violate("node %d did not stop cleanly: %v", p.id, err)
		}
		c.Count("clean stop")
		p.crash(err == nil && !p.diskFaulty && c.OneIn("power", 3))
		p.restartLater()
	case p.b.Set() != nil:
		c.invariants.observe(p.b.Image())
	}
}

// outOfSpace reports whether a full disk kept the process from starting.
func (p *process) outOfSpace() bool {
	return !p.ready && strings.Contains(p.failure.Error(), syscall.ENOSPC.Error())
}

// diskStopped reports whether an armed crash has struck. From that moment on,
// nothing the process does may be seen.
func (p *process) diskStopped() bool {
	if !p.diskFaulty {
		return false
	}
	_, err := p.fs.Stat(dataDir)
	return errors.Is(err, vfs.ErrStopped)
}

// stop shuts the broker down as SIGTERM does.
func (p *process) stop() {
	p.c.Note("stop", int64(p.id))
	p.stopping = true
	p.b.HandOver(func() { p.stopped = true })
	p.wake()
}

// shutDownFS makes all disk calls fail until the process ends. The next one finds
// what a power cut would have left, but the same boot id.
func (n *node) shutDownFS() {
	n.c.Note("file system shuts down", int64(n.id))
	if !n.c.standalone() {
		n.c.losses.noteDurable(n)
	}
	n.diskFaulty, n.fsDown = true, true
	n.fs.Fail("", 0, syscall.EIO)
}

// crash ends the process, and with power the machine.
func (n *node) crash(power bool) {
	if n.c.standalone() {
		n.c.durability.beforeCrash(n, power || n.fsDown)
	} else {
		n.c.losses.noteDurable(n)
	}
	n.c.losses.disturb(n.id, 0)
	switch {
	case power:
		n.c.Note("power cut", int64(n.id))
		n.fs, n.boot, n.off = n.fs.Crash(vfs.CrashAny), n.boot+1, true
	case n.fsDown:
		n.c.Note("file system mounted again", int64(n.id))
		n.fs = n.fs.Crash(vfs.CrashAny)
	default:
		n.c.Note("process ends", int64(n.id))
		n.fs = n.fs.Clone()
	}
	n.diskFaulty, n.fsDown = false, false
	if p := n.process; p != nil {
		n.process = nil
		p.end()
		for _, conn := range p.conns {
			conn.reset()
		}
	}
}

// countJournal records what the process's journals have met. No fault damages one.
func (p *process) countJournal() {
	if !p.ready {
		return
	}
	for _, d := range p.b.Set().DirStats() {
		stats := d.Dir.Journal().Stats()
		if stats.Replayed > 0 {
			p.c.Count("journal replayed")
		}
		if stats.Full > 0 {
			p.c.Count("journal full")
		}
		if stats.Damage != nil {
			p.c.Violate("node %d took a crash for damage to its journal: %v", p.id, stats.Damage)
		}
	}
}

func (p *process) end() {
	p.countJournal()
	p.dead, p.paused = true, false
	p.abort()
	p.endTasks()
}

// restartLater starts the broker again, before or after its session expires.
func (n *node) restartLater() {
	longest := []time.Duration{20 * time.Millisecond, 300 * time.Millisecond, 3 * time.Second}[n.c.Rand("restart").IntN(3)]
	if n.c.standalone() {
		longest = 100 * time.Millisecond
	}
	n.c.After(n.c.Between("restart", time.Millisecond, longest), n.start)
}

// pause freezes the process for d, as SIGSTOP does. If suspend, its monotonic
// clock stands still too, as in a suspended virtual machine.
func (p *process) pause(d time.Duration, suspend bool) {
	p.c.Note("pause", int64(p.id), d.Milliseconds())
	p.c.losses.disturb(p.id, d)
	p.paused = true
	p.c.After(d, func() {
		p.resumedAt = p.c.Now.Mono
		if p.paused = false; suspend {
			p.suspended += d
		}
		p.c.net.resumeNetwork()
	})
}
