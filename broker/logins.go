package broker

import (
	"cmp"
	"crypto/tls"
	"net/http"

	"github.com/teralog/teralog/broker/internal/access"
	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/certs"
	"github.com/teralog/teralog/wire"
)

// greet begins the login of a client connection at its Hello.
func (b *Broker) greet(c *wire.Call) (err error) {
	s := b.session(c)
	s.login = b.logins.Accept(cmp.Or(s.tenant, admission.DefaultTenant), c.Remote(), c.TLS(), c.Closer())
	if !b.logins.Required {
		_, err = s.login.Caller() // applies the connection quota
	}
	if err == nil && !s.login.NeedsLogin() {
		c.Identified()
	}
	return err
}

func (b *Broker) authenticate(c *wire.Call) {
	var req wire.AuthenticateRequest
	login := b.session(c).login
	if err := c.Decode(&req); err != nil || login == nil {
		c.ReplyError(cmp.Or(err, error(wire.CodeUnsupported)))
		return
	}
	login.Step(string(req.Mechanism), []byte(req.Message), func(reply []byte, complete bool, err error) {
		if complete {
			c.Identified()
		}
		replyData(c, &wire.AuthenticateResponse{Message: string(reply)}, err)
	})
}

// identify returns the caller of a request and keeps it for the handler. Only
// the program that embeds the broker can make calls without a connection.
func (b *Broker) identify(c *wire.Call) (*admission.Caller, error) {
	s := b.session(c)
	if s.login == nil {
		return s.caller.Load(), nil
	}
	who, err := s.login.Caller()
	if err == nil && s.caller.Load() != who {
		s.caller.Store(who)
	}
	return who, err
}

// serveChecked applies the request's access rule. current says that the
// metadata is known to be as new as the request.
func (b *Broker) serveChecked(c *wire.Call, serve func(*wire.Call), current bool) {
	v := access.Request(b.caller(c), b.Image(), c)
	c.FilterReply(v.Filter)
	switch {
	case v.Err != nil:
		c.ReplyError(v.Err)
	case v.UnknownTopic && !current:
		b.barrier(b.resumeCall(c, func() { b.serveChecked(c, serve, true) }))
	case v.Gone != nil:
		c.ReplyError(v.Gone)
	case v.Intent != nil:
		b.security.Trail.RecordIntent(b.caller(c), *v.Intent, func(succeeded func(), err error) {
			c.FilterReply(func(wire.Message) { succeeded() })
			b.resumeCall(c, func() { serve(c) })(err)
		})
	default:
		serve(c)
	}
}

// resumeCall returns a callback that answers c with its error, or continues with next.
func (b *Broker) resumeCall(c *wire.Call, next func()) func(error) {
	return func(err error) {
		if err != nil {
			b.refuse(c, err)
		} else if !b.guard("a handler", next) {
			c.Fail()
		}
	}
}

func (b *Broker) authorizeHTTP(r *http.Request, route string) (*admission.Caller, error) {
	who, err := b.logins.HTTP(r)
	if err != nil {
		return nil, err
	}
	return who, access.Route(who, route)
}

// bindsPeers reports whether peer certificates must name their node.
func (c *Config) bindsPeers() bool { return c.requiresLogin() && c.PeerCA != "" }

// peerTLS returns the configuration for a connection with a node; NoNode: with any.
func (b *Broker) peerTLS(node wire.NodeID) *tls.Config {
	if b.config.bindsPeers() {
		return certs.BoundTo(b.certs.Peers(), node)
	}
	return b.certs.Peers()
}

// greetPeer notes in the session which node a peer's certificate is bound to.
func (b *Broker) greetPeer(c *wire.Call) error {
	if b.config.bindsPeers() {
		*c.Session().(*wire.NodeID) = certs.NodeOf(c.TLS().PeerCertificates[0])
	}
	c.Identified()
	return nil
}
