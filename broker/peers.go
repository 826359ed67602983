package broker

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/access"
	"github.com/teralog/teralog/broker/internal/liveness"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// A PeerConn is a connection to another broker, with the contract of *wire.Conn.
type PeerConn interface {
	GoBuf(req, resp wire.Message, done func(*mem.Buf, error))
	Hello() wire.HelloResponse
	Close()
}

func listenTCP(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

// dialer returns the means to connect to other brokers until ctx is done.
func (b *Broker) dialer(ctx context.Context) peer.Dialer {
	switch {
	case b.env.Connect != nil:
		return func(_ wire.NodeID, addr string, done func(peer.Conn, error)) {
			b.env.Connect(addr, func(c PeerConn, err error) { done(c, err) })
		}
	case !b.config.clustered():
		return func(_ wire.NodeID, _ string, done func(peer.Conn, error)) {
			done(nil, errors.New("this broker was started without peer-listen"))
		}
	}
	return peer.NewDialer(ctx, b.env.Dial, b.config.Node, b.peerTLS)
}

// openPeers sets up the transport and the listeners for other brokers, which
// are apart from the client listeners so that clients cannot crowd them out.
func (b *Broker) openPeers(dial peer.Dialer) (err error) {
	if b.book, err = peer.OpenBook(b.dirs[0]); err != nil {
		return err
	}
	b.net = peer.New(peer.Config{
		Self: b.config.Node, Cluster: b.Cluster(), Address: b.peerAddr, Dial: dial,
		Local: b.ServePeerCall, Wheel: b.control.Wheel(), Now: b.env.Now,
	})
	if b.env.Manual || !b.config.clustered() {
		return nil
	}
	b.peerServer = &wire.Server{Handler: peerHandler{b}, Hello: b.hello, MaxInFlight: peer.MaxInFlight, Unfit: b.unfit, Log: b.log,
		Session: func(any) any { return new(wire.NodeID) }, Greet: b.greetPeer}
	if err := b.listenForPeers(coord.ListenerPeer, b.config.peerListen()); err != nil || b.config.ReplicaListen == "" {
		return err
	}
	return b.listenForPeers(coord.ListenerReplica, b.config.ReplicaListen)
}

func (b *Broker) listenForPeers(name, addr string) error {
	ln, err := b.env.Listen(addr)
	if err != nil {
		return fmt.Errorf("listen for peers: %w", err)
	}
	if strings.HasSuffix(b.listenerAddr(b.config.Node, name), ":0") {
		b.advertise(name, ln.Addr().String())
	}
	serve := b.peerServer.Serve
	if b.certs.Peers() != nil {
		serve = func(ln net.Listener) error {
			return b.peerServer.ServeTLS(ln, func() *tls.Config { return b.peerTLS(wire.NoNode) })
		}
	}
	go func() {
		if err := serve(ln); err != nil {
			b.report(fmt.Errorf("%s listener: %w", name, err))
		}
	}()
	return nil
}

type peerHandler struct{ b *Broker }

func (h peerHandler) ServeCall(c *wire.Call) {
	if h.b.config.bindsPeers() {
		if err := access.Peer(*c.Session().(*wire.NodeID), c); err != nil {
			c.ReplyError(err)
			return
		}
	}
	h.b.ServePeerCall(c)
}

// routePeerCalls publishes the peer handlers, with those of the services that
// exist so far.
func (b *Broker) routePeerCalls() {
	handlers := map[wire.API]func(*wire.Call){
		wire.APIIntroduce:        b.serveIntroduce,
		wire.APIRaft:             func(c *wire.Call) { peer.ServeRaft(c, b.deliverRaft) },
		wire.APICommand:          b.serveCommand,
		wire.APIPullMetadata:     b.servePull,
		wire.APIBrokerHeartbeat:  b.serveHeartbeat,
		wire.APIDescribeReplicas: b.serveDescribeReplicas,
	}
	for _, api := range repl.PeerAPIs() {
		handlers[api] = b.set.ServePeer
	}
	for _, s := range b.services {
		maps.Copy(handlers, s.peer)
	}
	b.peerHandlers.Store(&handlers)
}

// ServePeerCall answers a request from another broker. It never blocks.
func (b *Broker) ServePeerCall(c *wire.Call) {
	starting := b.state.Load() == begins // first, since handlers are added until it changes
	if handlers := b.peerHandlers.Load(); handlers != nil && (*handlers)[c.API] != nil {
		(*handlers)[c.API](c)
	} else if starting {
		c.ReplyError(&wire.Error{Code: wire.CodeBusy, Message: "the node is starting", RetryAfter: startRetry})
	} else {
		c.ReplyError(wire.Errorf(wire.CodeUnsupported, "%v is not served to peers", c.API))
	}
}

func (b *Broker) deliverRaft(m raft.Message, replyTo string) {
	if replyTo != "" && wire.UUID(m.Cluster) == b.Cluster() {
		b.book.Hear(wire.NodeID(m.From.ID), replyTo, b.env.Now().Mono)
	}
	b.coord.Deliver(m)
}

func (b *Broker) serveIntroduce(c *wire.Call) {
	c.Reply(&wire.IntroduceResponse{Incarnation: b.dirs[0].ID(), Fresh: b.coord.Fresh()})
}

func (b *Broker) serveHeartbeat(c *wire.Call) {
	var req wire.BrokerHeartbeatRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	c.DropBody()
	b.after(min(time.Duration(req.WaitMillis)*time.Millisecond, liveness.HeartbeatInterval), func() {
		resp := &wire.BrokerHeartbeatResponse{
			Incarnation: b.incarnation, Applied: b.replicas.Applied(), MaxLevel: uint16(coord.MaxLevel), Dirs: *b.dirReports.Load(),
		}
		b.detector.Report(resp)
		c.Reply(resp)
	})
}

// forward passes a command to the controller.
func (b *Broker) forward(to wire.NodeID, command []byte, done func(coord.Result, error)) {
	r := new(wire.CommandResponse)
	b.net.Call(to, peer.Command, &wire.CommandRequest{Command: command}, r, func(err error) {
		done(coord.Result{Offset: r.Offset, Topic: r.Topic, First: r.First, Count: r.Count}, err)
	})
}

func (b *Broker) serveCommand(c *wire.Call) {
	var req wire.CommandRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	cmd, err := coord.ReadCommand(bytes.Clone(req.Command))
	if err != nil {
		c.ReplyError(wire.Errorf(wire.CodeInvalidRequest, "%v", err))
		return
	}
	c.DropBody()
	b.coord.SubmitHere(cmd, func(r coord.Result, err error) {
		replyData(c, &wire.CommandResponse{Offset: r.Offset, Topic: r.Topic, First: r.First, Count: r.Count}, err)
	})
}

// pull reads committed metadata from a voter.
func (b *Broker) pull(to wire.NodeID, request []byte, done func([]byte, error)) {
	r := new(wire.PullMetadataResponse)
	b.net.Call(to, peer.Raft, &wire.PullMetadataRequest{Body: request}, r, func(err error) { done(r.Body, err) })
}

func (b *Broker) servePull(c *wire.Call) {
	var req wire.PullMetadataRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	if b.detector.Stale() { // it may hear the controller and yet get no entries
		c.ReplyError(wire.Errorf(wire.CodeNotLeader, "node %d has no current metadata", b.config.Node))
		return
	}
	b.coord.ServePull(req.Body, func(body []byte, err error) { replyData(c, &wire.PullMetadataResponse{Body: body}, err) })
}
