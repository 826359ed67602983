// Package broker is the Teralog server. It wires storage, replication and
// metadata to the listeners.
//
// Each feature lives in a package under internal and joins the broker through
// the table in services.go. A handler here decodes a request, makes one call
// and encodes the outcome.
package broker

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/certs"
	"github.com/teralog/teralog/broker/internal/events"
	"github.com/teralog/teralog/broker/internal/host"
	"github.com/teralog/teralog/broker/internal/reconcile"
	"github.com/teralog/teralog/broker/internal/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// An Env is the world a broker runs in: the disk, the network, time and
// chance. NewEnv gives the real one; the simulator makes its own.
type Env struct {
	FS    storage.FS
	Boot  string           // changes with every start of the machine; "": unknown
	NewID func() wire.UUID // random
	Now   func() mem.Now   // the time
	Clock *mem.Clock       // for the loops of the rooms below; a manual broker has none
	Log   *slog.Logger
	// TierFS holds a file:// object store; nil: FS.
	TierFS storage.FS
	// MaxFiles is how many descriptors the process may have; 0: no limit.
	MaxFiles int
	// Stalled is ignored.
	//
	// Deprecated: CPU pressure does not pause readers.
	Stalled func() time.Duration
	// SnapshotEvery is how many metadata entries lie between two snapshots of
	// it, TidyEvery how often retention is looked at; 0: the rooms' defaults.
	SnapshotEvery int
	TidyEvery     time.Duration
	// Listen and Dial reach other nodes. They and Stop, which ends a New that
	// waits for them when it is closed, are of no account for a node alone.
	Listen func(addr string) (net.Listener, error)
	Dial   wire.Dialer
	Stop   <-chan struct{}
	// Manual says that no goroutine is started: things happen in Turn only.
	Manual bool
	// Connect replaces Listen and Dial in a manual broker. It calls done once and
	// does not block. The requests of other nodes go to ServePeerCall.
	Connect func(addr string, done func(PeerConn, error))
	// Probe checks for a manual broker that a client port accepts connections. It calls
	// done once and does not block. If it is nil, no port is checked.
	Probe func(addr string, done func(error))
	// Yield is called while the New of a manual broker waits. It lets the world and
	// b take steps, and returns false to abort the start. Without it New takes the
	// steps itself, which suffices for a single node.
	Yield func(b *Broker) bool
	// Level is the feature level of a cluster that this broker founds; 0: the newest.
	Level coord.Level
}

// NewEnv returns the real world.
func NewEnv(log *slog.Logger) (Env, error) {
	notes := cmp.Or(log, slog.New(slog.DiscardHandler))
	boot := host.BootID(notes)
	host.CheckMetrics(notes)
	clock := mem.NewClock()
	return Env{FS: storage.OS(), Boot: boot, NewID: randomID, Now: clock.Now, Clock: clock, Log: log, MaxFiles: descriptorLimit(),
		Listen: listenTCP, Dial: &net.Dialer{}}, nil
}

func randomID() (id wire.UUID) {
	rand.Read(id[:]) // it never fails
	return id
}

// A Broker is one node. ServeCall may be called from anywhere; in a manual
// broker everything belongs to the one thread that calls Turn.
type Broker struct {
	config Config
	env    Env
	log    *slog.Logger

	dirs  []*storage.Dir // the first holds the metadata log
	dead  []deadDir      // those that could not be opened
	coord *coord.Coord
	set   *repl.Set
	wheel *mem.Wheel
	cluster

	features
	work       *work.Set
	services   []service
	endpoints  map[wire.API]*endpoint
	socketless session // of calls without a connection

	certs       *certs.Store // nil: TLS is not configured
	tlsListener net.Listener
	server      *wire.Server
	state       atomic.Int32  // begins, serves or ends
	took        time.Duration // the start
	events      events.Buffer

	// endEvents ends the saving of events; nil: none are saved.
	endEvents func()
	fatal     chan error    // why the process must end
	hangs     chan struct{} // closed when a disk does not answer
	hung      sync.Once     // closes it
	loops     sync.WaitGroup
}

// New opens the data directories, recovers everything in them and makes the
// files agree with the metadata. Nothing is served before Run or Turn.
func New(c Config, e Env) (*Broker, error) {
	b := &Broker{
		config: c, env: e, log: e.Log,
		work:  work.NewSet(e.Now, e.Log),
		fatal: make(chan error, 1),
		hangs: make(chan struct{}),
	}
	b.wheel = b.work.Wheel()
	b.openServer()
	began := b.time().Mono
	var err error
	if b.certs, err = openCerts(c); err != nil {
		return nil, err
	}
	if err := b.open(); err != nil {
		b.abandon()
		return nil, err
	}
	if err := b.openServices(); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	if err := b.connectServices(); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	b.took = b.time().Mono - began
	if e.Manual {
		b.state.Store(serves)
	}
	b.event(EventStart, slog.String("version", wire.Software), slog.Bool("clean", b.Clean()), slog.Int("topics", len(b.Image().Topics())),
		slog.Int("partitions", len(b.set.Partitions())), slog.Duration("took", b.took))
	return b, nil
}

func (b *Broker) openServer() {
	c := &b.config
	b.server = &wire.Server{
		Handler:     b,
		Requests:    mem.NewPool("requests"),
		Replies:     mem.NewPool("replies"),
		Hello:       b.hello,
		Budget:      mem.NewSharedBudget(c.Memory),
		ConnBudget:  c.ConnMemory,
		MaxConns:    c.MaxConnections,
		AcceptRate:  int64(c.AcceptRate),
		Session:     newSession,
		Closed:      closeSession,
		Greet:       b.greet,
		MaxFile:     b.maxConnFile(),
		IdleTimeout: c.IdleTimeout,
		Paused:      b.paused,
		Unfit:       b.unfit,
		Log:         b.log,
	}
}

func (b *Broker) time() mem.Now { return b.env.Now() }

func (b *Broker) hello() wire.HelloResponse {
	return wire.HelloResponse{
		Cluster:  b.dirs[0].Cluster(),
		Node:     b.config.Node,
		Software: "teralog " + wire.Software,
		MaxBatch: wire.MaxBatchBytes,
	}
}

// Cluster returns the id of the cluster the broker belongs to.
func (b *Broker) Cluster() wire.UUID { return b.dirs[0].Cluster() }

// Clean reports whether the last use of every data directory was ended by a
// clean stop, so that nothing was scanned at the start.
func (b *Broker) Clean() bool {
	return !slices.ContainsFunc(b.dirs, func(d *storage.Dir) bool { return !d.Start().Clean })
}

// Set returns the partitions hosted here.
func (b *Broker) Set() *repl.Set { return b.set }

// Image returns the newest metadata.
func (b *Broker) Image() *coord.Image { return b.coord.Image() }

// Quorum returns this node's view of the Raft group that keeps the metadata.
func (b *Broker) Quorum() raft.Status { return b.coord.Status() }

// Stats returns the counters of the server's connections.
func (b *Broker) Stats() wire.ServerStats { return b.server.Stats() }

// Recovery returns what was found and done at the start, a line each.
func (b *Broker) Recovery() []string {
	var lines []string
	for _, d := range b.dirs {
		lines = append(lines, d.Report()...)
	}
	return append(lines, b.replicas.Notes()...)
}

// Run serves on ln, which may be nil after ServeTLS, and on the listeners of the
// configured tenants in their order, until ctx is done, then stops cleanly:
// requests in flight are answered, everything is fsynced, and the clean marks are
// written. An error means that it stopped by itself, or not cleanly.
func (b *Broker) Run(ctx context.Context, ln net.Listener, tenants ...net.Listener) error {
	// The loops outlive the connections: what is in flight needs them.
	loops, stop := context.WithCancel(context.Background())
	defer stop()
	b.runSet()
	defer b.stopSet() // last, since it notices a disk that hangs
	b.loop(func() { b.work.Run(loops) })
	b.runServices(loops)
	b.state.Store(serves)
	served := b.serve(ln, tenants)

	var failure error
	select {
	case <-ctx.Done():
	case failure = <-b.fatal:
	case failure = <-served:
	}
	b.state.Store(ends)
	b.event(EventStop, slog.Any("why", cmp.Or(failure, errAsked)))
	if failure == nil {
		handedOver := make(chan struct{})
		b.HandOver(func() { close(handedOver) })
		<-handedOver
	} else if errors.Is(failure, reconcile.ErrRemoved) {
		failure = nil
	}
	drain, cancel := context.WithTimeout(context.Background(), b.config.DrainTimeout)
	defer cancel()
	b.drainServices()
	if err := b.server.Shutdown(drain); err != nil {
		b.log.Warn("closed connections with requests in flight", "err", err)
	}
	stop()
	err := b.end(drain)
	if failed := b.dirs[0].Failed(); failed != nil && failure == nil {
		failure = lost(failed) // the stop has met it
	}
	return errors.Join(failure, err, b.Fatal())
}

// errAsked is why a broker stops that was told to.
var errAsked = errors.New("shutdown requested")

// serve begins to serve clients, on ln and by TLS. Why the first listener ended comes
// from served.
func (b *Broker) serve(ln net.Listener, tenants []net.Listener) (served <-chan error) {
	ended := make(chan error, 2+len(tenants))
	for i, t := range b.config.Tenants {
		l := listener{t.Name, cmp.Or(t.Advertise, tenants[i].Addr().String())}
		b.advertise(coord.TenantListener(t.Name), l.addr)
		go func() { ended <- b.serveClients(tenants[i], l, t.TLS) }()
	}
	if ln != nil {
		b.advertise(coord.ListenerClient, cmp.Or(b.config.Advertise, ln.Addr().String()))
		go func() { ended <- b.serveClients(ln, listener{}, false) }()
	}
	if b.tlsListener != nil {
		b.advertise(coord.ListenerTLS, cmp.Or(b.config.TLSAdvertise, b.tlsListener.Addr().String()))
		go func() { ended <- b.serveClients(b.tlsListener, listener{}, true) }()
	}
	return ended
}

// serveClients serves the clients of one tenant.
func (b *Broker) serveClients(ln net.Listener, l listener, encrypted bool) error {
	if encrypted {
		return b.server.ServeTLSFor(ln, l, b.certs.Clients)
	}
	return b.server.ServeFor(ln, l)
}

// end waits for the loops and closes everything, but no longer than drain for a
// disk that hangs.
func (b *Broker) end(drain context.Context) error {
	ended := make(chan error, 1)
	go func() {
		b.loops.Wait()
		ended <- b.Close()
	}()
	select {
	case err := <-ended:
		return err
	case <-b.hangs:
	}
	select {
	case err := <-ended:
		return err
	case <-drain.Done():
		return fmt.Errorf("not closed cleanly: %w", repl.ErrHangs)
	}
}

func (b *Broker) loop(f func()) {
	b.loops.Add(1)
	go func() {
		defer b.loops.Done()
		f()
	}()
}

// report notes an error that must end the process.
func (b *Broker) report(err error) {
	if err == nil {
		return
	}
	select {
	case b.fatal <- err:
	default:
	}
}

// Fatal returns the error for which the process must end, once. A manual broker
// must be taken down then.
func (b *Broker) Fatal() error {
	select {
	case err := <-b.fatal:
		return err
	default:
		return nil
	}
}

// Close stops a broker that does not run: it flushes and closes every log and
// writes the clean marks last.
func (b *Broker) Close() error {
	b.closeServices()
	b.stopCluster()
	if b.stopSet != nil {
		defer b.stopSet()
	}
	ends := b.set.Close()
	end, err := b.coord.Close()
	if err != nil {
		delete(ends, b.dirs[0])
	} else if list, ok := ends[b.dirs[0]]; ok {
		ends[b.dirs[0]] = append(list, end)
	}
	if b.endEvents != nil {
		b.endEvents()
	}
	errs := []error{err}
	for _, d := range b.dirs {
		list, ok := ends[d]
		if !ok {
			errs = append(errs, fmt.Errorf("data directory %s: not closed cleanly", d.Path()), d.Abandon())
			continue
		}
		errs = append(errs, d.Close(list))
	}
	return errors.Join(errs...)
}

// abandon gives up the directories without a clean mark.
func (b *Broker) abandon() {
	b.stopCluster()
	if b.stopSet != nil {
		defer b.stopSet()
	}
	if b.endEvents != nil {
		b.endEvents()
	}
	for _, d := range b.dirs {
		if d != nil {
			d.Abandon()
		}
	}
}

// Turn does all waiting work once, for a simulator that does not care for the
// order. It returns whether there was any.
func (b *Broker) Turn() (worked bool) {
	for _, s := range b.Steps(nil) {
		worked = b.Step(s) || worked
	}
	return worked
}

// newTopicID draws a topic id; coord sees to it that it is a fit one.
func (b *Broker) newTopicID() wire.TopicID {
	id := b.env.NewID()
	return wire.TopicID(binary.LittleEndian.Uint64(id[:]))
}

// guard calls f and reports whether it returned. It logs and stops a panic.
func (b *Broker) guard(where string, f func()) bool { return b.work.Guard(where, f) }
