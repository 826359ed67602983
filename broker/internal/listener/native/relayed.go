package native

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// serveRelayed serves a request that a broker has sent for an HTTP caller.
func (s *Server) serveRelayed(body string, reply func(wire.Message, error)) {
	req, err := relay.Parse(body)
	if err != nil {
		reply(nil, err)
		return
	}
	who, err := s.Logins.Relayed(req.Principal, req.Addr)
	if req.IsBroker() {
		who, err = &admission.Caller{Principal: audit.Broker, Superuser: true, Addr: req.Addr, Protocol: "http", Gate: new(transport.Gate)}, nil
	}
	switch {
	case err != nil:
		reply(nil, err)
	case s.routes[req.API] == nil:
		reply(nil, wire.Errorf(wire.CodeUnsupported, "%v is not served here", req.API))
	case s.Node.State() == node.Starting || s.refusesRelayed.Load():
		reply(nil, wire.Errorf(wire.CodeShuttingDown, "node %d is starting or stopping", s.Node.ID()))
	default:
		c := req.Call(func(resp wire.Message, err error) {
			who.Gate.Then(func(unrecorded error) { reply(resp, cmp.Or(unrecorded, err)) })
		})
		if !s.Data.Work.Guard("a handler", func() { s.serverFor(who).ServeCall(c) }) {
			c.Fail()
		}
	}
}

// RefuseRelayed ends the service of relayed requests. A stopping broker serves them until
// then, because its own actions need them for their metadata.
func (s *Server) RefuseRelayed() { s.refusesRelayed.Store(true) }

// serverFor returns a server for one relayed call. Such a call has no connection to
// hold its session, and those that s shares are unrestricted.
func (s *Server) serverFor(who *admission.Caller) *Server {
	one := &Server{Config: s.Config, conns: s.conns, routes: s.routes}
	one.socketless.relayed = true
	one.socketless.caller.Store(who)
	return one
}
