package liveness

import (
	"errors"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/coord"
)

const (
	// clientDialTicks separates the dials of a client port.
	clientDialTicks = int(time.Second / TickInterval)
	// clientPortTicks is how long a port must fail, and how long the result of a dial counts.
	clientPortTicks = int(3 * time.Second / TickInterval)
)

// A clientPort is a voter's view of one of a broker's listeners for clients.
type clientPort struct {
	coord.Listener
	probe
	pause       int  // ticks until the next dial
	failures    int  // dials that have failed since the last success, each soon after the one before
	sinceResult int  // ticks since a dial last succeeded or failed
	blocked     bool // it is closed although the same listener of another broker was open
}

// record notes the outcome of a dial. A look-up without a result says nothing about the port.
func (p *clientPort) record(err error) {
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && !lookup.IsNotFound {
		p.busy = false
		return
	}
	p.finish(err)
	p.sinceResult = 0
	count(&p.failures, err != nil)
}

// closed reports whether the port has failed steadily, and still does.
func (p *clientPort) closed() bool { return p.silence >= clientPortTicks && p.failures >= 2 }

// ageClientPorts takes a closed port for a fault only if the same listener of another broker
// is open, since brokers need not have a route to the clients' network.
func (v *view) ageClientPorts(s *session) {
	for _, p := range s.clientPorts {
		p.pause--
		p.silence++
		p.sinceResult++
		if p.sinceResult > clientPortTicks {
			p.failures = 0
		}
		p.blocked = p.closed() && v.reachesOthers(s, p.Name, p.blocked)
	}
}

// reachesOthers reports whether a listener is open on a broker other than s. It returns previous
// while that is in doubt: when such a port has only just gone silent, or all of them are down with
// their brokers. The restart of a healthy broker must not restore one that no client can reach.
func (v *view) reachesOthers(s *session, listener string, previous bool) bool {
	var fresh, silent, down bool
	for _, other := range v.sessions {
		switch p := other.clientPort(listener); {
		case other == s || other.Node == v.self:
		case p == nil:
			down = down || other.Addr(listener) != "" && other.dialable(other.Addr(listener))
		case p.open && !p.silent():
			return true
		case p.silence < clientPortTicks:
			fresh = true
		default:
			silent = true
		}
	}
	return previous && (fresh || down && !silent)
}

// trackClientPorts makes clientPorts follow the registration.
func (s *session) trackClientPorts() {
	s.clientPorts = slices.DeleteFunc(s.clientPorts, func(p *clientPort) bool { return s.Addr(p.Name) != p.Addr })
	for _, l := range s.Listeners {
		forClients := l.Name != coord.ListenerPeer && l.Name != coord.ListenerReplica && l.Name != coord.ListenerHTTP
		if forClients && s.clientPort(l.Name) == nil && s.dialable(l.Addr) {
			s.clientPorts = append(s.clientPorts, &clientPort{Listener: l})
		}
	}
}

// dialable reports whether a dial of addr says anything about the broker. A container
// that publishes its port on localhost has an address that leads others to themselves.
func (s *session) dialable(addr string) bool {
	return !strings.HasSuffix(addr, ":0") && (!config.IsLoopback(addr) || config.IsLoopback(s.Addr(coord.ListenerPeer)))
}

func (s *session) clientPort(name string) *clientPort {
	if i := slices.IndexFunc(s.clientPorts, func(p *clientPort) bool { return p.Name == name }); i >= 0 {
		return s.clientPorts[i]
	}
	return nil
}
