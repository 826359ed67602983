package broker

import (
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/auth"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/wire"
)

// maxHoldOff bounds how long a connection over its quota is left unread.
const maxHoldOff = 100 * time.Millisecond

// ServeCall answers one request. It never blocks, so it may run on the
// connection's reader.
func (b *Broker) ServeCall(c *wire.Call) {
	e := b.endpoints[c.API]
	if e == nil {
		c.ReplyError(wire.Errorf(wire.CodeUnsupported, "%v is not served here", c.API))
		return
	}
	e.requests.Add(1)
	if c.API == wire.APIAuthenticate {
		e.serve(c)
		return
	}
	who, err := b.identify(c)
	if err != nil {
		c.ReplyError(err)
		return
	}
	if err := b.admission.Admit(who, c.Len(), c.API == wire.APIProduce || c.API == wire.APISchedule || c.API == wire.APIFetch); err != nil {
		c.HoldOff(min(admission.RetryAfter(err), maxHoldOff))
		b.refuse(c, err)
		return
	}
	if b.security.Trail.Enabled { // logins imply the audit trail
		b.serveChecked(c, e.serve, false)
	} else {
		e.serve(c)
	}
}

// refuse answers with an error, and counts it if a limit caused it.
func (b *Broker) refuse(c *wire.Call, err error) {
	b.admission.Refused(b.caller(c), err)
	c.ReplyError(err)
}

// handle returns a handler that decodes the request for serve, which must call
// reply once. Byte slices in the request are valid until then.
func handle[T any, R interface {
	*T
	wire.Message
}](b *Broker, serve func(who *admission.Caller, req R, reply func(wire.Message, error))) func(*wire.Call) {
	return func(c *wire.Call) {
		req := R(new(T))
		if err := c.Decode(req); err != nil {
			c.ReplyError(err)
			return
		}
		serve(b.caller(c), req, func(resp wire.Message, err error) {
			if err != nil {
				b.refuse(c, err)
				return
			}
			c.Reply(resp)
		})
	}
}

// A session is the state of one client connection.
type session struct {
	listener
	login   *auth.Conn                       // set at Hello
	caller  atomic.Pointer[admission.Caller] // of the latest request
	stream  dataplane.Stream
	fetches *dataplane.Session // used only by the reader
}

// A listener says where a client connected. It is zero for the main listeners.
type listener struct {
	tenant string
	addr   string // advertised to the tenant's clients
}

func newSession(owner any) any { return &session{listener: owner.(listener)} }

func closeSession(v any) {
	s := v.(*session)
	s.fetches.Close()
	s.login.Close()
}

// session returns the session of c. Calls without a connection share one.
func (b *Broker) session(c *wire.Call) *session {
	if s, ok := c.Session().(*session); ok {
		return s
	}
	return &b.socketless
}

// caller returns the client that sent c.
func (b *Broker) caller(c *wire.Call) *admission.Caller { return b.session(c).caller.Load() }

// handlePeer is handle for requests of other brokers.
func handlePeer[T any, R interface {
	*T
	wire.Message
}](serve func(req R, reply func(wire.Message, error))) func(*wire.Call) {
	return func(c *wire.Call) {
		req := R(new(T))
		if err := c.Decode(req); err != nil {
			c.ReplyError(err)
			return
		}
		serve(req, func(resp wire.Message, err error) { replyData(c, resp, err) })
	}
}
