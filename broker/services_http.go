package broker

import (
	"time"

	"github.com/teralog/teralog/broker/internal/listener/actions"
	"github.com/teralog/teralog/broker/internal/listener/relay"
)

// maxActionGrace bounds how long a shutdown waits for actions. It is short because they
// may be retrying at coordinators that have already closed.
const maxActionGrace = 2 * time.Second

// actionService provides the HTTP routes that change something.
func (b *Broker) actionService() (service, error) {
	s := actions.New(relay.Relay{Node: b.node, Peers: b.node.Net()}, b.security.Trail, b.env.Now)
	drain := func() {
		s.Drain(min(b.config.DrainTimeout/2, maxActionGrace))
		b.native.RefuseRelayed()
	}
	return service{routes: s.Routes(), metrics: s.WriteMetrics, drain: drain, close: s.Close}, nil
}
