package node

import (
	"fmt"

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
