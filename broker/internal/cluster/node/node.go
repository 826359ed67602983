package node

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/liveness"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/cluster/reconcile"
	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A State is a stage in a broker's life, as clients see it.
type State int32

// The states, in order.
const (
	Starting State = iota
	Serving
	Stopping
)

// A Node is one member of a cluster. One goroutine at a time calls Open, Retry, Attach,
// RunReplicas and Close. After Open, the other methods are safe for concurrent use and do
// not block. Their callbacks may run on any goroutine, and must not block either.
type Node struct {
	config      Config
	env         Env
	incarnation wire.UUID // identifies this process
	control     *control
	dirs        *Dirs
	addrs       *addresses

	// Open sets these, in this order.
	guard      *recovery.Guard
	net        *peernet.Network
	listener   *rpc.Server // for peers; nil on a standalone or manual node
	coord      *coord.Coord
	set        *repl.Set
	reconciler *reconcile.Reconciler
	barriers   *reconcile.Barriers
	detector   *liveness.Detector

	entriesAtStart wire.Offset

	peerID   atomic.Pointer[wire.UUID] // see PeerHello
	foreign  foreignPeers
	state    atomic.Int32
	leaving  atomic.Bool
	handlers atomic.Pointer[Handlers] // replaced as a whole
	hung     chan struct{}            // closed when a disk stops responding
	hungOnce sync.Once

	// Each stops a loop, and is nil if that was not started.
	stopControl, stopCoord, stopReplicas, stopEvents func()
}

// New returns a node that has touched neither disk nor network.
func New(c Config, e Env) *Node {
	n := &Node{config: c, env: e, incarnation: e.NewID(), hung: make(chan struct{})}
	n.control = newControl(&n.env, c.clustered())
	n.dirs = &Dirs{config: &n.config, env: &n.env}
	n.addrs = &addresses{config: &n.config, log: e.Log}
	return n
}

// ID returns the node's number.
func (n *Node) ID() wire.NodeID { return n.config.ID }

// Incarnation returns the id under which this process registers.
func (n *Node) Incarnation() wire.UUID { return n.incarnation }

// Cluster returns the id of the node's cluster.
func (n *Node) Cluster() wire.UUID { return n.dirs.Metadata().Cluster() }

// Image returns the newest metadata.
func (n *Node) Image() *coord.Image { return n.coord.Image() }

// Now returns the time.
func (n *Node) Now() mem.Now { return n.env.Now() }

// Dirs returns the data directories.
func (n *Node) Dirs() *Dirs { return n.dirs }

// Net returns the connections to other brokers.
func (n *Node) Net() *peernet.Network { return n.net }

// Coord returns the node's copy of the metadata log.
func (n *Node) Coord() *coord.Coord { return n.coord }

// Set returns the local replicas. It is nil early in Open.
func (n *Node) Set() *repl.Set { return n.set }

// Reconciler returns what keeps the replicas in line with the metadata.
func (n *Node) Reconciler() *reconcile.Reconciler { return n.reconciler }

// Barriers returns what tells a deleted topic from stale metadata.
func (n *Node) Barriers() *reconcile.Barriers { return n.barriers }

// Detector returns the failure detector.
func (n *Node) Detector() *liveness.Detector { return n.detector }

// Control returns the node's own queues, for stepping and for a watchdog. Services
// must not add jobs to them.
func (n *Node) Control() *work.Set { return n.control.work }

// After calls f, which must not block, once d has passed.
func (n *Node) After(d time.Duration, f func()) (cancel func()) { return n.control.after(d, f) }

// State returns the broker's state.
func (n *Node) State() State { return State(n.state.Load()) }

// SetState changes the broker's state.
func (n *Node) SetState(s State) { n.state.Store(int32(s)) }

// Hello returns the greeting of the node's listeners.
func (n *Node) Hello() wire.HelloResponse { return n.hello(n.Cluster()) }

func (n *Node) hello(cluster wire.UUID) wire.HelloResponse {
	return wire.HelloResponse{
		Cluster:  cluster,
		Node:     n.config.ID,
		Software: build.Software(),
		MaxBatch: wire.MaxBatchBytes,
	}
}

// Recovery returns what the start found and did, one line each.
func (n *Node) Recovery() []string {
	var lines []string
	for _, d := range n.dirs.Open() {
		lines = append(lines, d.Report()...)
	}
	return append(lines, n.reconciler.Notes()...)
}

// StepMetadata does the waiting work of a manual node's metadata loop, and reports
// whether there was any.
func (n *Node) StepMetadata(now mem.Now) bool {
	worked, err := n.coord.Turn(now)
	n.control.fail(err)
	return worked
}
