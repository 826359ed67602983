package node

import (
	"fmt"
	"net"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/certs"
	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/cluster/reconcile"
	"github.com/teralog/teralog/coord"
)

// ProbeAddresses reports the brokers whose names this one cannot resolve, and an address
// that it shares with another. Of two such brokers, the one with the higher number reports.
func (n *Node) ProbeAddresses(r *health.Report) {
	image := n.Image()
	self := image.Broker(n.config.ID)
	for _, b := range image.Brokers() {
		if err := n.net.FailedLookup(b.Node); err != nil {
			r.Warning("name_lookup_failed", fmt.Sprintf("node %d cannot look up the name of node %d: %v", r.Node, b.Node, err), "teralog node ls")
		}
		if self == nil || b.Fenced || b.Node >= self.Node {
			continue
		}
		addr := reconcile.SharedAddress(self.Listeners, b)
		cause := fmt.Sprintf("nodes %d and %d both advertise %s, so clients reach only one of them", b.Node, self.Node, addr)
		switch {
		case addr == "":
		case config.IsLoopback(addr) && !config.IsLoopback(self.Addr(coord.ListenerPeer)): // it may serve only the commands of its host
			r.Warning("duplicate_address", cause, "teralog node ls")
		default:
			r.Problem("duplicate_address", cause, "teralog node ls")
		}
	}
}

// ProbeKafkaListeners reports the live brokers that lack one of this one's Kafka listeners. Of the
// brokers that have it, the lowest reports.
func (n *Node) ProbeKafkaListeners(r *health.Report) {
	image := n.Image()
	self, brokers := image.Broker(n.config.ID), image.Brokers()
	if !self.Active() {
		return
	}
	for _, l := range self.Listeners {
		name, forKafka := l.KafkaName()
		reportsInstead := func(b *coord.Broker) bool { return b.Node < self.Node && b.Active() && b.Addr(l.Name) != "" }
		if !forKafka || slices.ContainsFunc(brokers, reportsInstead) {
			continue
		}
		for _, b := range brokers {
			if b.Active() && !b.Witness() && b.Addr(l.Name) == "" {
				cause := fmt.Sprintf("node %d lacks the Kafka listener %s, whose clients cannot reach the partitions and groups that it leads", b.Node, name)
				r.Warning("listener_missing", cause, "teralog node ls --listeners")
			}
		}
	}
}

// ProbeCertificateNames reports the listeners that advertise a name which their certificate lacks.
func (n *Node) ProbeCertificateNames(r *health.Report) {
	for _, l := range n.config.Listeners {
		l.Addr = n.ListenerAddr(n.config.ID, l.Name)
		if cause := l.NameMismatch(n.config.Certs); cause != "" {
			r.Warning("certificate_name", cause, "teralog node ls --listeners")
		}
	}
}

// NameMismatch says why clients would reject l's certificate at its address, or returns "". store may be nil.
func (l Listener) NameMismatch(store *certs.Store) string {
	host, _, err := net.SplitHostPort(l.Addr)
	if !l.TLS || l.Name == coord.ListenerHTTP || err != nil || wildcard(host) { // browsers get no address from a broker
		return ""
	}
	if err := store.CheckHost(l.Name, host); err != nil {
		setting := "tls-listen"
		if name, forKafka := (coord.Listener{Name: l.Name}).KafkaName(); forKafka {
			setting = "the Kafka listener " + name
		} else if l.Name != coord.ListenerTLS {
			setting = "the listener " + l.Name
		}
		return fmt.Sprintf("%s advertises %s, but %v; clients that check names cannot connect", setting, l.Addr, err)
	}
	return ""
}
