package node

import (
	"cmp"
	"log/slog"
	"net"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/host"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/syncmap"
	"github.com/teralog/teralog/wire"
)

// addresses holds what a node knows of listeners apart from the metadata. It is safe
// for concurrent use once seed and book are set.
type addresses struct {
	config *Config
	log    *slog.Logger
	own    syncmap.Map   // listener name → advertised address
	seed   Peer          // the member that Join reached, if any
	book   *peernet.Book // peer addresses that survive a restart
}

// advertise stores and returns the address of one of this node's listeners. A wildcard
// host is replaced by one that others can reach.
func (a *addresses) advertise(listener, addr string) string {
	if name, port, err := net.SplitHostPort(addr); err == nil && wildcard(name) {
		name = a.reachableHost()
		if slices.ContainsFunc(a.config.Listeners, func(l Listener) bool { return l.Name == listener && l.TLS }) {
			name = a.config.Certs.CoveredHost(listener, name)
		}
		addr = net.JoinHostPort(name, port)
	}
	a.own.Store(listener, addr)
	return addr
}

func wildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// reachableHost returns the host by which others know this node.
func (a *addresses) reachableHost() string {
	for _, addr := range a.config.HostHints {
		if name, _, err := net.SplitHostPort(addr); err == nil && !wildcard(name) {
			return name
		}
	}
	return host.Address(a.log)
}

// registration lists this node's listeners by name.
func (a *addresses) registration() (all []coord.Listener) {
	for name, addr := range a.own.Range {
		all = append(all, coord.Listener{Name: name.(string), Addr: addr.(string)})
	}
	slices.SortFunc(all, func(x, y coord.Listener) int { return cmp.Compare(x.Name, y.Name) })
	return all
}

// seeds returns the other nodes that this one can dial without metadata.
func (a *addresses) seeds() []wire.NodeID {
	nodes := slices.DeleteFunc(a.book.Nodes(), func(n wire.NodeID) bool { return n == a.config.ID })
	for _, p := range append([]Peer{a.seed}, a.config.Founders...) {
		if p.Addr != "" && p.Node != a.config.ID && !slices.Contains(nodes, p.Node) {
			nodes = append(nodes, p.Node)
		}
	}
	return nodes
}

// save keeps the address book up to date. It waits for the disk.
func (a *addresses) save(image *coord.Image) error {
	addrs := map[wire.NodeID]string{}
	brokers := image.Brokers()
	for _, other := range brokers {
		wanted := other.Node != a.config.ID || len(brokers) > 1 // its own address leads a clone to this node
		if addr := other.Addr(coord.ListenerPeer); addr != "" && wanted && a.config.founderAddr(other.Node) == "" {
			addrs[other.Node] = addr
		}
	}
	return a.book.Save(addrs)
}

// Advertise publishes the address of one of this node's listeners, unless it is empty.
func (n *Node) Advertise(listener, addr string) {
	if addr == "" {
		return
	}
	addr = n.addrs.advertise(listener, addr)
	if n.reconciler != nil {
		n.reconciler.Advertise(listener, addr)
	}
}

// AdvertiseBound publishes a listener that has opened: under the advertised address if one is
// set, or else under its bound port. A TLS listener keeps the host name that it was
// configured with, since a certificate rarely lists the address behind the name.
func (n *Node) AdvertiseBound(listener, advertised string, bound net.Addr) {
	n.Advertise(listener, cmp.Or(advertised, n.addrs.named(listener, bound.String())))
}

func (a *addresses) named(listener, bound string) string {
	_, port, err := net.SplitHostPort(bound)
	for _, l := range a.config.Listeners {
		if name, _, _ := net.SplitHostPort(l.Addr); err == nil && l.Name == listener && l.TLS && !wildcard(name) {
			return net.JoinHostPort(name, port)
		}
	}
	return bound
}

// ListenerAddr returns the address of a node's listener, or "" if it has none.
func (n *Node) ListenerAddr(node wire.NodeID, listener string) string {
	if addr, ok := n.addrs.own.Load(listener); ok && node == n.config.ID {
		return addr.(string)
	}
	if other := n.Image().Broker(node); other != nil {
		return other.Addr(listener)
	}
	return ""
}

// peerAddr returns where to dial a node. The configuration overrides the
// metadata, so that an operator can move voters that are down.
func (n *Node) peerAddr(node wire.NodeID, ch peernet.Channel) string {
	if node == n.config.ID {
		return n.ListenerAddr(node, coord.ListenerPeer)
	}
	if ch == peernet.Replication || ch == peernet.CatchUp || ch == peernet.ReplicaProbe {
		if addr := n.ListenerAddr(node, coord.ListenerReplica); addr != "" {
			return addr
		}
	}
	if addr := cmp.Or(n.config.founderAddr(node), n.addrs.book.Heard(node, n.env.Now().Mono)); addr != "" {
		return addr
	}
	known := []string{n.ListenerAddr(node, coord.ListenerPeer), n.addrs.book.Address(node)}
	if n.reconciler.Applied() < 0 {
		slices.Reverse(known) // the image may be an old snapshot
	}
	if n.addrs.seed.Node == node {
		known = append(known, n.addrs.seed.Addr)
	}
	return cmp.Or(known...)
}
