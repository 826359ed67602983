package native

import (
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// A request is a pointer to the message type T.
type request[T any] interface {
	*T
	wire.Message
}

// handle returns a handler that decodes the request for serve, which must call
// reply once. Byte slices in the request are valid until then.
func handle[T any, R request[T]](s *Server, serve func(who *admission.Caller, req R, reply func(wire.Message, error))) func(*wire.Call) {
	return func(c *wire.Call) {
		req := R(new(T))
		if err := c.Decode(req); err != nil {
			c.ReplyError(err)
			return
		}
		serve(s.caller(c), req, func(resp wire.Message, err error) { s.finish(c, resp, err) })
	}
}

// handlePeer is handle for requests of other brokers.
func handlePeer[T any, R request[T]](serve func(req R, reply func(wire.Message, error))) func(*wire.Call) {
	return func(c *wire.Call) {
		req := R(new(T))
		if err := c.Decode(req); err != nil {
			c.ReplyError(err)
			return
		}
		serve(req, func(resp wire.Message, err error) { respond(c, resp, err) })
	}
}

// asBroker lets other brokers call a client's handler, with the broker's own rights.
func asBroker[R any](serve func(*admission.Caller, R, func(wire.Message, error))) func(R, func(wire.Message, error)) {
	return func(req R, reply func(wire.Message, error)) { serve(nil, req, reply) }
}

// finish sends a client the outcome of its request.
func (s *Server) finish(c *wire.Call, resp wire.Message, err error) {
	if err != nil {
		s.refuse(c, err)
		return
	}
	c.Reply(resp)
}

// refuse responds with an error, and counts it if a limit caused it.
func (s *Server) refuse(c *wire.Call, err error) {
	s.Admission.Refused(s.caller(c), err)
	c.ReplyError(err)
}

// respond is finish without the counting, for peers and for the data plane, which
// counts its own refusals.
func respond(c *wire.Call, resp wire.Message, err error) {
	switch err {
	case nil:
		c.Reply(resp)
	case dataplane.ErrPanic:
		c.Fail()
	default:
		c.ReplyError(err)
	}
}
