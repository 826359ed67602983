package broker

import (
	"net"
	"time"

	"github.com/teralog/teralog/broker/internal/base/sdnotify"
)

// checkpointerTimeout allows for unlinking terabytes.
const checkpointerTimeout = 30 * time.Minute

// notifyReady tells systemd that b is about to serve, and returns the listener
// to use instead of ln.
//
// The watchdog leaves out workers that wait for a disk: a hung disk takes only
// its own directory offline, and a restart would harm the others.
func (b *Broker) notifyReady(n *sdnotify.Notifier, ln net.Listener, status string) net.Listener {
	n.Ready(status, []*sdnotify.Loop{
		{Name: "request timers", Probe: b.work.Wheel().Round},
		{Name: "cluster timers", Probe: b.node.Control().Wheel().Round},
		{Name: "partition timers", Probe: b.node.Set().TimersTurn},
		{Name: "janitors", Probe: b.node.Set().JanitorsTurn, Timeout: max(checkpointerTimeout, 2*b.config.FlushLost)},
	}, &ln, &b.tlsListener)
	return ln
}
