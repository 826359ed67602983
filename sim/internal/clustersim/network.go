package clustersim

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc"
)

const (
	maxNodes    = 8
	dialTimeout = 2 * time.Second
	clientHost  = wire.NodeID(0) // where all clients run
)

// network holds the faults between machines. As with TCP, a connection delivers
// in order or not at all, and what is sent across a cut arrives once it heals.
type network struct {
	c       *cluster
	cuts    [maxNodes + 1][maxNodes + 1]int // from, to: how many faults block it
	cutsEnd time.Duration                   // of the last
	blocked []*pipe
	jitter  bool // some messages take much longer
	// blocks picks the connections that a firewall drops. May be nil.
	blocks func(dial) bool
	// bandwidth limits each connection that carries replicas, in bytes per second; 0: none.
	bandwidth int
	// hold delays the requests that it picks, and those behind them. May be nil.
	hold func(from, to wire.NodeID, req wire.Message) time.Duration
}

// A dial is what a firewall sees of a connection.
type dial struct {
	from, to wire.NodeID
	port     int
}

// A pipe is one direction of a connection.
type pipe struct {
	c            *cluster
	from, to     wire.NodeID
	dial         dial          // zero for a timer
	busyUntil    time.Duration // under a limit on bandwidth
	stalledUntil time.Duration // see network.stall
	queue        []packet      // if not empty, a delivery is scheduled or the pipe is blocked
}

type packet struct {
	due    time.Duration
	bytes  int
	arrive func()
}

func (p *pipe) send(extra time.Duration, arrive func()) { p.sendBytes(0, extra, arrive) }

func (p *pipe) sendBytes(bytes int, extra time.Duration, arrive func()) {
	c, longest := p.c, 500*time.Microsecond
	if c.net.jitter && c.OneIn("delay", 40) {
		longest = 80 * time.Millisecond
	}
	delay := extra + p.hindrance(bytes) + c.Between("delay", 30*time.Microsecond, longest)
	if p.queue = append(p.queue, packet{c.Now.Mono + delay, bytes, arrive}); len(p.queue) == 1 {
		c.After(delay, p.deliver)
	}
}

// transmit returns how long n bytes of records wait for the bandwidth.
func (p *pipe) transmit(n int) time.Duration {
	if p.c.net.bandwidth == 0 {
		return 0
	}
	p.busyUntil = max(p.busyUntil, p.c.Now.Mono) + time.Duration(n)*time.Second/time.Duration(p.c.net.bandwidth)
	return p.busyUntil - p.c.Now.Mono
}

func (p *pipe) deliver() {
	c := p.c
	if !c.net.reaches(p.from, p.to) || c.Now.Mono < p.stalledUntil || c.net.blocks != nil && p.dial.port != 0 && c.net.blocks(p.dial) {
		c.net.blocked = append(c.net.blocked, p)
		return
	}
	next := p.queue[0]
	if p.queue = slices.Delete(p.queue, 0, 1); len(p.queue) > 0 {
		c.After(max(p.queue[0].due-c.Now.Mono, 0), p.deliver)
	}
	next.arrive()
}

func (nw *network) reaches(from, to wire.NodeID) bool {
	if nw.cuts[from][to] > 0 || from != clientHost && nw.c.node(from).off {
		return false
	}
	if to == clientHost {
		return true
	}
	n := nw.c.node(to)
	return !n.off && (n.process == nil || !n.process.paused)
}

// resumeNetwork lets the blocked pipes try again.
func (nw *network) resumeNetwork() {
	for _, p := range nw.blocked {
		nw.c.After(nw.c.Between("delay", 0, 5*time.Millisecond), p.deliver)
	}
	nw.blocked = nil
}

// cut blocks one direction between two machines for d.
func (nw *network) cut(from, to wire.NodeID, d time.Duration) {
	c := nw.c
	c.Note("cut", int64(from), int64(to), d.Milliseconds())
	if from != clientHost && to != clientHost {
		c.losses.disturb(from, d)
		c.losses.disturb(to, d)
	}
	nw.cuts[from][to]++
	nw.cutsEnd = max(nw.cutsEnd, c.Now.Mono+d)
	c.After(d, func() {
		nw.cuts[from][to]--
		nw.resumeNetwork()
	})
}

// A conn is a connection to a broker. It implements broker.PeerConn.
type conn struct {
	up, down pipe
	owner    *process // nil for a client
	server   *process
	hello    wire.HelloResponse
	calls    []*exchange
	broken   bool // the server reads no more
	closed   bool // the owner knows
	fetches  bool // it has carried replica fetches, all of fetcher
	fetcher  uint16
	serve    func(*rpc.Call) // nil unless it has a session of its own
}

type exchange struct {
	done    func(*mem.Buf, error)
	written func(frame []byte) // if not nil, it sees the response, even if that never arrives
	padded  bool               // a heartbeat that measures the bandwidth for replicas
}

var errRefused = fmt.Errorf("%w: %w", wire.ErrNotSent, syscall.ECONNREFUSED)

func (nw *network) newConn(owner *process, d dial) *conn {
	return &conn{owner: owner, up: pipe{c: nw.c, from: d.from, to: d.to, dial: d}, down: pipe{c: nw.c, from: d.to, to: d.from, dial: d}}
}

// accept attaches the connection to the process that listens now, if any.
func (k *conn) accept() bool {
	p := k.up.c.node(k.up.to).process
	if p == nil || k.owner == nil && !p.ready {
		return false
	}
	k.server, k.hello = p, wire.HelloResponse{Node: p.id, Software: build.Software(), MaxInFlight: 1024}
	if k.owner != nil {
		k.hello.Cluster = p.b.PeerHello().Cluster
	} else {
		k.hello.Cluster = p.b.Cluster()
	}
	p.conns = append(slices.DeleteFunc(p.conns, func(k *conn) bool { return k.closed }), k)
	return true
}

// connect is the broker's Env.Connect.
func (p *process) connect(addr string, done func(broker.PeerConn, error)) {
	port, _ := strconv.Atoi(addr[len("n1:"):])
	k := p.c.net.newConn(p, dial{p.id, wire.NodeID(addr[1] - '0'), port})
	finish := func(err error) {
		if f := done; f != nil {
			done = nil
			k.asOwner(func() { f(k, err) })
		}
	}
	k.up.send(0, func() {
		err := errRefused
		if k.accept() {
			err = nil
		}
		k.down.send(0, func() { finish(err) })
	})
	timer := &pipe{c: p.c, from: p.id, to: p.id} // so that it waits out a pause
	timer.send(dialTimeout, func() { finish(fmt.Errorf("%w: %w", wire.ErrNotSent, syscall.ETIMEDOUT)) })
}

// probe is the broker's Env.Probe.
func (p *process) probe(addr string, done func(error)) {
	p.connect(addr, func(k broker.PeerConn, err error) {
		k.Close()
		done(err)
	})
}

// asOwner runs a callback of the side that dialed, unless that has died.
func (k *conn) asOwner(f func()) {
	if p := k.owner; p == nil {
		f()
	} else if !p.dead {
		f()
		p.wake()
	}
}

func (k *conn) Hello() wire.HelloResponse { return k.hello }

// Close fails the calls in flight. Their requests may still arrive.
func (k *conn) Close() {
	calls := k.calls
	k.calls, k.closed = nil, true
	for _, x := range calls {
		x.done(nil, wire.ErrConnLost)
	}
}

// reset breaks the connection from the server's side.
func (k *conn) reset() {
	k.broken = true
	k.down.send(0, func() { k.asOwner(k.Close) })
}

func (k *conn) GoBuf(req, resp wire.Message, done func(*mem.Buf, error)) {
	if k.closed || k.owner != nil && (k.owner.dead || k.owner.diskStopped()) {
		done(nil, wire.ErrNotSent)
		return
	}
	var delay time.Duration
	if hold := k.up.c.net.hold; hold != nil {
		delay = hold(k.up.from, k.up.to, req)
	}
	api := req.API()
	x, body := &exchange{done: done}, req.AppendTo(nil, api.MaxVersion())
	switch r := req.(type) {
	case *peer.BrokerHeartbeatRequest:
		x.padded = r.Padding > 0
	case *peer.ReplicaFetchRequest:
		k.noteFetch(r)
	}
	k.up.send(delay, func() {
		if k.broken {
			return
		}
		call := rpc.NewCall(api, api.MaxVersion(), body, func(frame []byte, files []wire.FileRange) {
			if r, ok := req.(*wire.ProduceRequest); ok && k.up.c.standalone() {
				k.up.c.durability.acknowledging(k.server, r, frame)
			}
			k.respond(x, resp, frame, files)
		})
		switch {
		case k.serve != nil:
			k.serve(call)
		case k.owner == nil:
			k.server.b.ServeCall(call)
		default:
			k.server.b.ServePeerCall(call)
		}
		k.server.received(api)
	})
	if r, ok := req.(*peer.RaftRequest); ok && !r.Answer {
		done(nil, nil)
		return
	}
	k.calls = append(k.calls, x)
}

func (k *conn) respond(x *exchange, resp wire.Message, frame []byte, files []wire.FileRange) {
	if frame == nil {
		return
	}
	buf, err := rpc.JoinResponse(frame, files)
	if k.broken || k.server.dead || k.server.diskStopped() {
		return
	}
	if err != nil {
		k.reset()
		return
	}
	if x.written != nil {
		x.written(buf.B)
	}
	var delay time.Duration
	if api := resp.API(); api == peer.APIReplicaFetch || api == peer.APIReplicaRead || x.padded {
		delay = k.down.transmit(len(buf.B))
	}
	k.down.sendBytes(len(buf.B), delay, func() {
		if i := slices.Index(k.calls, x); i >= 0 {
			k.calls = slices.Delete(k.calls, i, i+1)
			k.asOwner(func() { k.finish(x, resp, buf) })
		}
	})
}

func (k *conn) finish(x *exchange, resp wire.Message, buf *mem.Buf) {
	frame := buf.B
	if k.owner == nil {
		frame = bytes.Clone(frame) // so that workloads may keep their responses
	} else {
		k.owner.received(resp.API())
	}
	err := rpc.DecodeResponse(frame, resp, resp.API().MaxVersion())
	if errors.Is(err, wire.ErrCorrupt) {
		k.up.c.Violate("node %d sent a malformed response: %v", k.up.to, err)
	}
	if err != nil || k.owner == nil {
		buf.Release()
		buf = nil
	}
	x.done(buf, err)
}
