package broker

import (
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/job/storekeys"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/monitor"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Broker is one server. ServeCall may be called from anywhere; in a manual
// broker everything belongs to the one goroutine that calls Turn.
type Broker struct {
	config Config // as of the start
	live   liveConfig
	env    Env
	log    *slog.Logger
	events events.Recorder
	certs  *certs.Store      // nil: TLS is not configured
	keys   *objstore.Keyring // of store-key-file

	node *node.Node // opens before the services and closes after them
	features
	services serviceList    // in start order
	work     *work.Set      // their queues and timers
	loops    sync.WaitGroup // their goroutines

	guard atomic.Pointer[security.Service] // for the controller, which starts before the services

	server      *rpc.Server // the connections of native clients
	tlsListener net.Listener
	lateHTTP    atomic.Pointer[lateHTTP] // nil unless Serve runs the broker
	reporter    *monitor.Reporter
}

// New opens the data directories, recovers everything in them and makes the
// files agree with the metadata. Nothing is served before Run or Turn.
func New(c Config, e Env) (*Broker, error) {
	e.useClusterTime()
	e.simulator, _ = e.Dial.(task.Simulator)
	b := &Broker{config: c, env: e, log: e.Log, events: events.Recorder{Now: e.Now}, work: work.NewSet(e.Now, e.Log)}
	if e.Manual {
		b.events.Inline = e.Log
	}
	if p, ok := e.Dial.(task.Process); ok {
		p.AtExit(b.work.Close)
	}
	b.live.base.Store(&b.config)
	b.live.current.Store(&b.config)
	began := e.Now().Mono
	var err error
	if b.certs, err = openCerts(c); err != nil {
		return nil, err
	}
	if err := c.checkDisk(e.FS); err != nil {
		return nil, err
	}
	b.keys = &objstore.Keyring{RefusePlain: c.StoreRefusePlain}
	b.keys.CheckWrite = func() error { return storekeys.CheckWrite(b.node.Image(), b.keys) }
	if err := c.loadStoreKeys(b.keys, e.ReadStoreKeys); err != nil {
		return nil, err
	}
	nc := c.nodeConfig(&e, b.certs)
	nc.AuthorizeCommand = b.recheck
	nc.Admit = b.config.checkAccess
	nc.BackfillRate = admin.MoveThrottle.Rate
	b.node = node.New(nc, b.nodeEnv())
	b.server = b.newServer()
	if err := b.node.Open(); err != nil {
		return nil, err
	}
	if err := b.openServices(); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	b.reporter.StartTook = e.Now().Mono - began
	if e.Manual {
		b.node.SetState(node.Serving)
	}
	b.events.Record(events.Start, slog.String("version", build.Version()), slog.Bool("clean", b.Clean()), slog.Int("topics", len(b.Image().Topics())),
		slog.Int("partitions", len(b.Set().Partitions())), slog.Duration("took", b.reporter.StartTook))
	return b, nil
}

func (b *Broker) nodeEnv() node.Env {
	e := &b.env
	ne := node.Env{
		FS: e.FS, Boot: e.Boot, NewID: e.NewID, Now: e.Now, Clock: e.Clock, Time: e.clusterTime, Log: e.Log, Events: &b.events,
		Listen: e.Listen, Dial: e.Dial, Stop: e.Stop, Manual: e.Manual, Yield: b.yield, Probe: e.Probe, QuickElections: e.faults != nil,
	}
	if e.Connect != nil {
		ne.Connect = func(_ wire.NodeID, addr string, done func(peernet.Conn, error)) {
			e.Connect(addr, func(c PeerConn, err error) { done(c, err) })
		}
	}
	return ne
}

// Cluster returns the id of the cluster the broker belongs to.
func (b *Broker) Cluster() wire.UUID { return b.node.Cluster() }

// Clean reports whether every data directory was last closed by a clean shutdown, so
// that nothing was scanned at the start.
func (b *Broker) Clean() bool { return b.node.Dirs().Clean() }

// Set returns the partitions hosted here.
func (b *Broker) Set() *repl.Set { return b.node.Set() }

// Image returns the newest metadata.
func (b *Broker) Image() *coord.Image { return b.node.Image() }

// Quorum returns this node's view of the Raft group that keeps the metadata.
func (b *Broker) Quorum() raft.Status { return b.node.Coord().Status() }

// Stats returns the counters of the server's connections.
func (b *Broker) Stats() rpc.ServerStats { return b.server.Stats() }

// Recovery returns what the start found and did, one line each.
func (b *Broker) Recovery() []string { return b.node.Recovery() }

// ServeCall serves one request of a client. It never blocks, so it may run on the
// connection's reader. The response waits until its audit events are durable.
func (b *Broker) ServeCall(c *rpc.Call) {
	if b.native == nil { // called from Env.Yield
		c.ReplyError(wire.Errorf(wire.CodeUnsupported, "%v is not served here", c.API))
		return
	}
	b.native.ServeCall(c)
}

// Connect stands in for a client's connection to a broker that serves. serve is ServeCall
// for requests that need a session, such as those of a queue's worker.
func (b *Broker) Connect() (serve func(*rpc.Call), disconnect func()) { return b.native.Connect() }

// ServePeerCall serves a request from another broker. It never blocks.
func (b *Broker) ServePeerCall(c *rpc.Call) { b.node.ServePeer(c) }

// HandOver moves this broker's leaderships to others and takes it out of every
// ISR, as far as a controller responds in time. Only Close may follow done. Run
// does this by itself.
func (b *Broker) HandOver(done func()) { b.node.HandOver(done) }

// Fatal returns the error for which the process must end, once. A manual broker
// must be taken down then.
func (b *Broker) Fatal() error {
	select {
	case err := <-b.node.Fatal():
		return err
	default:
		return nil
	}
}

// Close stops a broker that does not run: it flushes and closes every log and
// writes the clean markers last.
func (b *Broker) Close() error {
	b.work.Close()
	b.services.close()
	return b.node.Close()
}
