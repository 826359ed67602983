package broker

import (
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/actions"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/wire"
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

// overviewHandler returns the handler by which consoles get this broker's overview.
func overviewHandler(b *Broker) func(*admission.Caller, struct{}, func(any, error)) {
	queue := b.work.NewDetachedQueue("the console's overview", 1, console.MaxConnections) // it queries the disks
	return func(_ *admission.Caller, _ struct{}, done func(any, error)) {
		respond := func() { done(b.consoleView().Overview(), nil) }
		if b.node.State() != node.Serving || !queue.Submit(respond, func() { done(nil, wire.CodeInternal) }) {
			done(nil, wire.CodeBusy)
		}
	}
}
