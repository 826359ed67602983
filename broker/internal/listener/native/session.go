package native

import (
	"cmp"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// A session is the state of one client connection.
type session struct {
	tenant  string                           // of its listener; empty for the main ones
	login   *auth.Conn                       // set at Hello
	caller  atomic.Pointer[admission.Caller] // of the latest request
	stream  dataplane.Stream                 // keeps its produce requests in order
	fetches *dataplane.Session               // used only by the reader
	queue   *queueSession                    // likewise

	gate      transport.Gate
	listings  atomic.Pointer[listings]
	referrals dataplane.Referrals
	embedded  bool        // see Connect
	relayed   bool        // see serveRelayed
	produced  atomic.Bool // a produce request has arrived
}

func newSession(tenant any) any { return &session{tenant: tenant.(string)} }

// Gate implements transport.Gated.
func (conn *session) Gate() *transport.Gate { return &conn.gate }

func closeSession(v any) {
	conn := v.(*session)
	conn.fetches.Close()
	conn.queue.close()
	conn.login.Close()
}

// Connect stands in for a connection, which a queue's worker needs. serve is ServeCall for
// calls that share a session of their own, one at a time, and disconnect ends that session.
func (s *Server) Connect() (serve func(*rpc.Call), disconnect func()) {
	conn := &session{embedded: true}
	conn.caller.Store(newEmbeddedCaller())
	serve = func(c *rpc.Call) {
		c.SetSession(conn)
		s.ServeCall(c)
	}
	return serve, func() { closeSession(conn) }
}

// session returns the session of c. Calls without a connection share one.
func (s *Server) session(c *rpc.Call) *session {
	if conn, ok := c.Session().(*session); ok {
		return conn
	}
	return &s.socketless
}

// caller returns the client that sent c.
func (s *Server) caller(c *rpc.Call) *admission.Caller { return s.session(c).caller.Load() }

// greet begins the login of a client connection at its Hello.
func (s *Server) greet(c *rpc.Call) (err error) {
	var hello wire.HelloRequest
	if err := c.Decode(&hello); err != nil {
		return err
	}
	conn := s.session(c)
	conn.login = s.Logins.Accept(cmp.Or(conn.tenant, admission.DefaultTenant), c.Remote(), c.TLS(), c.Closer())
	conn.login.Gate = &conn.gate
	conn.login.Introduce("native", hello.Software, hello.Client)
	if !s.Logins.Required {
		_, err = conn.login.Caller() // applies the connection quota
	}
	if err == nil && !conn.login.NeedsLogin() {
		c.Identified()
	}
	return err
}

func (s *Server) authenticate(c *rpc.Call) {
	var req wire.AuthenticateRequest
	login := s.session(c).login
	if err := c.Decode(&req); err != nil || login == nil {
		c.ReplyError(cmp.Or(err, error(wire.CodeUnsupported)))
		return
	}
	login.Step(string(req.Mechanism), []byte(req.Message), func(reply []byte, complete bool, err error) {
		if complete {
			c.Identified()
		}
		respond(c, &wire.AuthenticateResponse{Message: string(reply), SessionMillis: login.SessionMillis()}, err)
	})
}

// identify returns the caller of a request and keeps it for the handler. Only
// the program that embeds the broker can make calls without a connection.
func (s *Server) identify(c *rpc.Call) (*admission.Caller, error) {
	conn := s.session(c)
	if conn.embedded || conn == &s.socketless && !conn.relayed {
		return conn.identifyEmbedded(c), nil
	}
	if conn.login == nil {
		return conn.caller.Load(), nil
	}
	who, err := conn.login.Caller()
	if err == nil && conn.caller.Load() != who {
		conn.caller.Store(who)
	}
	return who, err
}

func newEmbeddedCaller() *admission.Caller { return &admission.Caller{Gate: new(transport.Gate)} }

// identifyEmbedded holds the response to c at the gate that the embedding program's calls
// share. A failed gate ends the calls in flight, as a lost connection would, and is replaced.
func (conn *session) identifyEmbedded(c *rpc.Call) *admission.Caller {
	if old := conn.caller.Load(); old.Gate.Err() != nil {
		conn.caller.CompareAndSwap(old, newEmbeddedCaller())
	}
	who := conn.caller.Load()
	c.HoldReply(who.Gate)
	return who
}
