package broker

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"slices"

	"github.com/teralog/teralog/broker/internal/host"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A PeerAddr is a founding voter and the address of its peer listener.
type PeerAddr struct {
	Node wire.NodeID
	Addr string // host:port
}

func (p PeerAddr) String() string { return fmt.Sprintf("%d@%s", p.Node, p.Addr) }

// listedAddr returns the address that Peers gives for a node, or "".
func (c *Config) listedAddr(node wire.NodeID) string {
	if i := slices.IndexFunc(c.Peers, func(p PeerAddr) bool { return p.Node == node }); i >= 0 {
		return c.Peers[i].Addr
	}
	return ""
}

func (c *Config) peerListen() string { return cmp.Or(c.PeerListen, c.listedAddr(c.Node)) }

// peerAddr returns where to dial a node. The configuration overrides the
// metadata, so that an operator can move voters that are down.
func (b *Broker) peerAddr(node wire.NodeID, ch peer.Channel) string {
	if node == b.config.Node {
		return b.listenerAddr(node, coord.ListenerPeer)
	}
	if ch == peer.Replication || ch == peer.CatchUp || ch == peer.ReplicaProbe {
		if addr := b.listenerAddr(node, coord.ListenerReplica); addr != "" {
			return addr
		}
	}
	if addr := cmp.Or(b.config.listedAddr(node), b.book.Heard(node, b.env.Now().Mono)); addr != "" {
		return addr
	}
	known := []string{b.listenerAddr(node, coord.ListenerPeer), b.book.Address(node)}
	if b.replicas.Applied() < 0 {
		slices.Reverse(known) // the image may be an old snapshot
	}
	if b.seed.Node == node {
		known = append(known, b.seed.Addr)
	}
	return cmp.Or(known...)
}

// saveAddresses keeps the address book up to date. It waits for the disk.
func (b *Broker) saveAddresses() error {
	addrs := map[wire.NodeID]string{}
	for _, other := range b.Image().Brokers() {
		if addr := other.Addr(coord.ListenerPeer); addr != "" && other.Node != b.config.Node && b.config.listedAddr(other.Node) == "" {
			addrs[other.Node] = addr
		}
	}
	return b.book.Save(addrs)
}

// advertise publishes the address of one of this broker's listeners. A wildcard
// host is replaced by one that others can reach.
func (b *Broker) advertise(listener, addr string) {
	if addr == "" {
		return
	}
	if host, port, err := net.SplitHostPort(addr); err == nil && wildcard(host) {
		host = b.config.reachableHost(b.log)
		if b.config.encrypts(listener) {
			host = b.certs.CoveredHost(host)
		}
		addr = net.JoinHostPort(host, port)
	}
	b.advertised.Store(listener, addr)
	if b.replicas != nil {
		b.replicas.Advertise(listener, addr)
	}
}

// encrypts reports whether a listener for clients uses TLS.
func (c *Config) encrypts(listener string) bool {
	for _, t := range c.Tenants {
		if listener == coord.TenantListener(t.Name) {
			return t.TLS
		}
	}
	return listener == coord.ListenerTLS || listener == coord.ListenerKafka && c.KafkaTLS || listener == coord.ListenerHTTP && c.HTTPTLS
}

func wildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// reachableHost returns the host by which others know this broker.
func (c *Config) reachableHost(log *slog.Logger) string {
	for _, addr := range []string{c.PeerAdvertise, c.listedAddr(c.Node), c.PeerListen, c.Advertise, c.TLSAdvertise} {
		if host, _, err := net.SplitHostPort(addr); err == nil && !wildcard(host) {
			return host
		}
	}
	return host.Address(log)
}

// advertiseConfigured publishes the configured addresses. Those with port 0 are
// corrected when their listeners open.
func (b *Broker) advertiseConfigured() {
	c := &b.config
	b.advertise(coord.ListenerClient, cmp.Or(c.Advertise, c.Listen))
	b.advertise(coord.ListenerTLS, cmp.Or(c.TLSAdvertise, c.TLSListen))
	b.advertise(coord.ListenerKafka, cmp.Or(c.KafkaAdvertise, c.KafkaListen))
	b.advertise(coord.ListenerHTTP, c.HTTP)
	b.advertise(coord.ListenerPeer, cmp.Or(c.PeerAdvertise, c.listedAddr(c.Node), c.PeerListen))
	b.advertise(coord.ListenerReplica, cmp.Or(c.ReplicaAdvertise, c.ReplicaListen))
	for _, t := range c.Tenants {
		b.advertise(coord.TenantListener(t.Name), cmp.Or(t.Advertise, t.Listen))
	}
}

// listenerAddr returns the address of a node's listener, or "" if it has none.
func (b *Broker) listenerAddr(node wire.NodeID, listener string) string {
	if addr, ok := b.advertised.Load(listener); ok && node == b.config.Node {
		return addr.(string)
	}
	if other := b.Image().Broker(node); other != nil {
		return other.Addr(listener)
	}
	return ""
}

// nodeAddr returns where the sender of c reaches a node: at the same kind of
// listener that it came by. It is "" if the node has none.
func (b *Broker) nodeAddr(c *wire.Call, node wire.NodeID) string {
	switch tenant := b.session(c).tenant; {
	case tenant != "":
		return b.listenerAddr(node, coord.TenantListener(tenant))
	case c.Encrypted():
		return b.listenerAddr(node, coord.ListenerTLS)
	}
	return b.listenerAddr(node, coord.ListenerClient)
}
