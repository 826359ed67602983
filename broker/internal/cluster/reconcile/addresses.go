package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/cli/exitcode"
)

// SharedAddress returns an address for clients that is among listeners and among those of other,
// or "". It prefers one that is not on loopback.
func SharedAddress(listeners []coord.Listener, other *coord.Broker) (shared string) {
	forClients := func(l coord.Listener) bool {
		internal := l.Name == coord.ListenerPeer || l.Name == coord.ListenerReplica || l.Name == coord.ListenerHTTP
		return !internal && l.Addr != "" && !strings.HasSuffix(l.Addr, ":0")
	}
	for _, own := range listeners {
		same := func(l coord.Listener) bool { return forClients(l) && strings.EqualFold(l.Addr, own.Addr) }
		if forClients(own) && slices.ContainsFunc(other.Listeners, same) && (shared == "" || config.IsLoopback(shared)) {
			shared = own.Addr
		}
	}
	return shared
}

// addressTaken reports whether a broker that joins for the first time advertises the address of a
// live one. A member is never refused, so that two can swap their addresses one after the other.
func (r *Reconciler) addressTaken(previous *coord.Broker) bool {
	if previous != nil && previous.Epoch != 0 {
		return false
	}
	self := coord.Broker{Registration: r.Registration}
	for _, other := range r.image.Brokers() {
		addr := SharedAddress(self.Listeners, other)
		ownHost := config.IsLoopback(addr) && !config.IsLoopback(self.Addr(coord.ListenerPeer))
		if addr == "" || ownHost || other.Fenced || other.Node == r.self {
			continue
		}
		now := r.Now().Mono
		if r.contestEnds = cmp.Or(r.contestEnds, now+contestTimeout); now >= r.contestEnds {
			r.fail(exitcode.With(exitcode.Config, fmt.Errorf(
				"node %d already advertises %s; give this broker its own advertise, tls-advertise and kafka-advertise, and advertise= in each kafka-listener", other.Node, addr)))
		}
		return true
	}
	return false
}
