package kafka

import (
	"crypto/tls"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// A Listener is one of a server's ways in. Its clients get only the addresses of the listeners
// with the same name. It has its own limits on connections, so that a flood from outside
// cannot lock out the clients of another. It is safe for concurrent use.
type Listener struct {
	server     *Server
	name       string
	registered string             // its name in a broker's registration
	secure     func() *tls.Config // nil: plaintext
	policy     auth.Policy

	connections, rejected, requests atomic.Int64
	current                         atomic.Pointer[generation] // of new connections; it ends with the server at the latest

	mu          sync.Mutex
	pending     int                // connections that have yet to log in
	pendingFrom map[netip.Addr]int // by source
}

// AddListener must not be called once the server is in use. secure returns the current
// TLS configuration; nil means plaintext.
func (s *Server) AddListener(name string, secure func() *tls.Config, policy auth.Policy) *Listener {
	l := &Listener{server: s, name: name, registered: coord.KafkaListener(name), secure: secure, policy: policy, pendingFrom: map[netip.Addr]int{}}
	l.current.Store(newGeneration(s.closed))
	s.listeners = append(s.listeners, l)
	return l
}

// Name returns the name given to AddListener.
func (l *Listener) Name() string { return l.name }

// Connections returns the number of open connections.
func (l *Listener) Connections() int { return int(l.connections.Load()) }

// Health reports that the listener turns away the clients without a login that it should admit.
func (l *Listener) Health(r *health.Report) {
	if !l.policy.Anonymous || !l.server.Logins.Required {
		return
	}
	if err := auth.CheckAnonymous(l.server.Image()); err != nil {
		r.Problem("anonymous_refused", fmt.Sprintf("the Kafka listener %s has anonymous=true, but %s", l.name, message(err)), "teralog user ls")
	}
}

func (l *Listener) countRejection() {
	l.rejected.Add(1)
	l.server.stats.rejected.Add(1)
}

func writeListenerMetrics(w *metrics.Writer, all []*Listener) {
	w.Family("teralog_kafka_listener_connections", metrics.Gauge, "Open connections of each Kafka listener.", "listener")
	for _, l := range all {
		w.Sample(float64(l.connections.Load()), l.name)
	}
	w.Family("teralog_kafka_listener_connections_rejected_total", metrics.Counter,
		"Connections that each Kafka listener closed because of max-connections or too many pending logins.", "listener")
	for _, l := range all {
		w.Sample(float64(l.rejected.Load()), l.name)
	}
	w.Family("teralog_kafka_listener_requests_total", metrics.Counter, "Requests on each Kafka listener.", "listener")
	for _, l := range all {
		w.Sample(float64(l.requests.Load()), l.name)
	}
}

// endpoint returns the address of a broker for l's clients, if it is live and has this listener.
func (l *Listener) endpoint(b *coord.Broker) (protocol.Broker, bool) {
	e, ok := l.address(b)
	return e, ok && !b.Fenced
}

// address is endpoint for a broker that need not be live.
func (l *Listener) address(b *coord.Broker) (protocol.Broker, bool) {
	if b == nil {
		return protocol.Broker{}, false
	}
	host, port, _ := net.SplitHostPort(b.Addr(l.registered))
	n, err := strconv.ParseUint(port, 10, 16)
	return protocol.Broker{Node: int32(b.Node), Host: host, Port: int32(n), Rack: b.Rack}, err == nil
}

// brokers lists the endpoints of the brokers other than except. Any of them takes admin requests,
// so the first is named as the controller.
func (l *Listener) brokers(image *coord.Image, except ...wire.NodeID) (all []protocol.Broker, controller int32) {
	for _, b := range image.Brokers() {
		if e, ok := l.endpoint(b); ok && !slices.Contains(except, b.Node) && image.Listed(b) {
			all = append(all, e)
		}
	}
	if len(all) == 0 {
		return nil, -1
	}
	return all, all[0].Node
}
