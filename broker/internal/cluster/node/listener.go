package node

import (
	"crypto/tls"
	"fmt"
	"net"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/cluster/migrate"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/cluster/recovery"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/build"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// openPeers sets up the connections to other brokers and the listeners for them, which
// are separate so that clients cannot crowd them out.
func (n *Node) openPeers(dial peernet.Dialer) (err error) {
	c := &n.config
	if n.addrs.book, err = peernet.OpenBook(n.dirs.Metadata()); err != nil {
		return err
	}
	if n.guard, err = recovery.NewGuard(n.dirs.Metadata(), n.control.work, n.env.Now, n.control.fail); err != nil {
		return err
	}
	n.net = peernet.New(peernet.Config{
		Self: c.ID, Cluster: n.guard.PeerID(), Foreign: n.meetForeign, Address: n.peerAddr, Dial: dial,
		Local: n.ServePeer, Wheel: n.control.work.Wheel(), Now: n.env.Now, Log: n.env.Log,
	})
	n.peerID.Store(new(n.guard.PeerID()))
	return n.openListeners()
}

// openListeners starts to accept peers, unless that has happened.
func (n *Node) openListeners() error {
	c := &n.config
	if n.env.Manual || !c.clustered() || n.listener != nil {
		return nil
	}
	guard := &peerGuard{authorize: c.AuthorizePeer, next: n.ServePeer}
	n.listener = &rpc.Server{
		Handler: guard, Greet: guard.greet, Session: func(any) any { return new(wire.NodeID) },
		Hello: n.PeerHello, MaxInFlight: peernet.MaxInFlight, Unfit: n.env.Events.HandshakeFailed, Log: n.env.Log,
	}
	if err := n.listen(coord.ListenerPeer, c.PeerListen); err != nil || c.ReplicaListen == "" {
		return err
	}
	return n.listen(coord.ListenerReplica, c.ReplicaListen)
}

func (n *Node) listen(name, addr string) error {
	ln, err := n.env.Listen(addr)
	if err != nil {
		return fmt.Errorf("listen for peers: %w", err)
	}
	if strings.HasSuffix(n.ListenerAddr(n.config.ID, name), ":0") {
		n.Advertise(name, ln.Addr().String())
	}
	serve := n.listener.Serve
	if n.config.Certs.Peers() != nil {
		serve = func(ln net.Listener) error {
			return n.listener.ServeTLS(ln, func() *tls.Config { return n.config.peerTLS(wire.NoNode) })
		}
	}
	go func() {
		if err := serve(ln); err != nil {
			n.control.fail(fmt.Errorf("%s listener: %w", name, err))
		}
	}()
	return nil
}

// A peerGuard binds a connection to the node that its certificate names, and keeps that
// id as the connection's session.
type peerGuard struct {
	authorize func(wire.NodeID, *rpc.Call) error // nil: certificates name no node
	next      func(*rpc.Call)
}

func (g *peerGuard) greet(c *rpc.Call) error {
	var hello wire.HelloRequest
	if err := c.Decode(&hello); err != nil {
		return err
	}
	if build.IsOldPeer(hello.Software) {
		return wire.Errorf(wire.CodeUnsupportedVersion, "%s works only with brokers from %s on; %s", build.Software(), build.OldestPeer, migrate.WaysForward)
	}
	if g.authorize != nil {
		*c.Session().(*wire.NodeID) = certs.NodeOf(c.TLS().PeerCertificates[0])
	}
	c.Identified()
	return nil
}

func (g *peerGuard) ServeCall(c *rpc.Call) {
	if g.authorize != nil {
		if err := g.authorize(*c.Session().(*wire.NodeID), c); err != nil {
			c.ReplyError(err)
			return
		}
	}
	g.next(c)
}
