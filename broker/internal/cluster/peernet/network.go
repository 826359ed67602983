package peernet

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// A Channel is a class of traffic with its own connection to each node.
type Channel uint8

// The channels.
const (
	Raft         Channel = iota // the metadata log
	Heartbeat                   // failure detection
	Command                     // requests to the controller
	Replication                 // fetches of in-sync replicas
	CatchUp                     // fetches of lagging replicas, and repair
	Service                     // coordinators and everything else
	ReplicaProbe                // failure detection on a separate replica port
	Audit                       // copies of audit events, for which responses wait
	channels
)

// timeouts bound a call from its start to its response. When one expires, the
// connection is dropped with all its calls.
var timeouts = [channels]time.Duration{
	Raft:         2 * time.Second,
	Heartbeat:    2 * time.Second,
	Command:      10 * time.Second,
	Replication:  5 * time.Second,
	CatchUp:      30 * time.Second,
	Service:      30 * time.Second,
	ReplicaProbe: 2 * time.Second,
	Audit:        5 * time.Second,
}

// A Caller sends requests to brokers. See Network.Call.
type Caller interface {
	Call(to wire.NodeID, ch Channel, req, resp wire.Message, done func(error))
}

// A Conn is an established connection, with the contract of *rpc.Conn.
type Conn interface {
	GoBuf(req, resp wire.Message, done func(*mem.Buf, error))
	Hello() wire.HelloResponse
	Close()
}

// A Dialer connects to a node at addr without blocking, and calls done once.
type Dialer func(to wire.NodeID, addr string, done func(Conn, error))

// A Prober checks, without blocking, that a port accepts connections. It calls done
// once, within about a second.
type Prober func(addr string, done func(error))

// Config holds what a Network needs. All fields but Foreign and Log are required.
type Config struct {
	Self    wire.NodeID
	Cluster wire.UUID
	// Address returns where a node listens for a channel, or "" if unknown. It
	// is called for each dial.
	Address func(wire.NodeID, Channel) string
	Dial    Dialer
	Local   func(*rpc.Call) // serves calls addressed to Self
	Wheel   *mem.Wheel
	Now     func() mem.Now
	// Foreign takes over a connection whose peer greeted with another Cluster.
	Foreign func(to wire.NodeID, conn Conn)
	Log     *slog.Logger
}

// A Network is one broker's connections to the others. It is safe for
// concurrent use.
type Network struct {
	config Config
	open   syncmap.Map // a copy of remotes until Close, read without mu

	mu      sync.Mutex
	remotes map[wire.NodeID]*remote
	closed  bool
}

// A remote is another broker, as a Network sees it.
type remote struct {
	node   wire.NodeID
	lookup atomic.Pointer[failedLookup] // see Network.FailedLookup
	links  atomic.Pointer[[]*link]      // by channel, and then those of numbered fetchers; copied on write under Network.mu
}

func (r *remote) all() []*link { return *r.links.Load() }

// New returns a Network that dials on first use.
func New(c Config) *Network {
	return &Network{config: c, remotes: map[wire.NodeID]*remote{}}
}

// Call sends req to a node, which may be this one. Calls to one node on one
// channel are sent in order.
//
// done runs exactly once, on any goroutine and possibly before Call returns. It
// must not block. The Network owns req and resp until then, and byte slices in
// resp are valid until done returns.
//
// The error is the remote *wire.Error, or wraps wire.ErrNotSent and NOT_LEADER
// (the request had no effect), or wire.ErrConnLost and TIMEOUT (it may have).
func (n *Network) Call(to wire.NodeID, ch Channel, req, resp wire.Message, done func(error)) {
	n.CallBuf(to, ch, req, resp, func(buf *mem.Buf, err error) {
		done(err)
		if buf != nil {
			buf.Release()
		}
	})
}

// CallBuf is like Call, but done takes over the buffer that resp aliases and
// must release it. The buffer is nil if there is no response.
func (n *Network) CallBuf(to wire.NodeID, ch Channel, req, resp wire.Message, done func(*mem.Buf, error)) {
	r := n.remote(to)
	switch {
	case r == nil:
		done(nil, notSent(to, net.ErrClosed))
	case to == n.config.Self:
		rpc.CallLocal(n.config.Local, req, resp, done)
	default:
		r.all()[ch].enqueue(newCall(req, resp, done))
	}
}

// remote returns nil after Close.
func (n *Network) remote(node wire.NodeID) *remote {
	if r, ok := n.open.Load(node); ok {
		return r.(*remote)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil
	}
	r := n.remotes[node]
	if r == nil {
		r = &remote{node: node}
		links := make([]*link, channels)
		for ch := range channels {
			links[ch] = new(link)
			links[ch].init(&n.config, r, ch)
		}
		r.links.Store(&links)
		n.remotes[node] = r
		n.open.Store(node, r)
	}
	return r
}

// TakeTrouble reports whether a call to a node has been waiting for longer than patience,
// or the connection or a dial has failed since the last time that it was asked.
func (n *Network) TakeTrouble(to wire.NodeID, ch Channel, patience time.Duration) bool {
	r := n.remote(to)
	return r != nil && r.all()[ch].takeTrouble(patience)
}

// FailedLookup returns the error of a recent dial to a node that could not resolve its name, unless
// a dial on any channel has succeeded since.
func (n *Network) FailedLookup(to wire.NodeID) *net.DNSError {
	if r := n.remote(to); r != nil {
		if f := r.lookup.Load(); f.recent(n.config.Now().Mono) {
			return f.err
		}
	}
	return nil
}

var errReset = errors.New("connection reset by this broker")

// Reset drops a channel's connections to a node and fails their calls. The next call dials again.
func (n *Network) Reset(to wire.NodeID, ch Channel) {
	r := n.remote(to)
	if r == nil {
		return
	}
	for _, l := range r.all() {
		if l.channel == ch {
			l.reset(errReset)
		}
	}
}

// Close fails all current and future calls.
func (n *Network) Close() {
	n.mu.Lock()
	n.closed = true // from here on the map does not change
	n.open.Clear()
	n.mu.Unlock()
	for _, to := range slices.Sorted(maps.Keys(n.remotes)) {
		for _, l := range n.remotes[to].all() {
			l.close()
		}
	}
}

func notSent(to wire.NodeID, cause error) error {
	if !errors.Is(cause, wire.ErrNotSent) {
		cause = fmt.Errorf("%w: %w", wire.ErrNotSent, cause)
	}
	return &transportError{wire.CodeNotLeader, to, cause}
}

// A transportError gives a connection failure a protocol code.
type transportError struct {
	code  wire.Code
	to    wire.NodeID
	cause error
}

func (e *transportError) Error() string   { return fmt.Sprintf("node %d: %v", e.to, e.cause) }
func (e *transportError) Unwrap() []error { return []error{e.code, e.cause} }
