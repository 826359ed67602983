package auth

import (
	"context"
	"net/http"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire/rpc/transport"
)

type gateKey struct{}

// WithGate returns a request whose caller will have that gate.
func WithGate(r *http.Request, gate *transport.Gate) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), gateKey{}, gate))
}

func (l *Logins) acceptHTTP(r *http.Request) *Conn {
	c := l.Accept(admission.DefaultTenant, r.RemoteAddr, r.TLS, func() {})
	c.Gate, _ = r.Context().Value(gateKey{}).(*transport.Gate)
	c.Introduce("http", r.UserAgent(), "")
	return c
}

// BearerToken returns the token in r's Authorization header (RFC 6750).
func BearerToken(r *http.Request) (string, bool) { return cutBearer(r.Header.Get("Authorization")) }

func cutBearer(credentials string) (token string, ok bool) {
	scheme, token, _ := strings.Cut(credentials, " ")
	return strings.TrimLeft(token, " "), strings.EqualFold(scheme, "Bearer")
}

// HTTP identifies the sender of r by a password, a token, a session or a certificate, in that
// order. It blocks.
func (l *Logins) HTTP(r *http.Request) (*admission.Caller, error) {
	c := l.acceptHTTP(r)
	if !l.Required {
		return c.newCaller(), nil
	}
	defer c.Close()
	start, err := l.chooseLogin(c, r)
	if start != nil {
		_, err = task.Block(r.Context(), nil, nil, task.NoValue(start))
	}
	if err != nil {
		return nil, err
	}
	who, err := c.Caller()
	if err == nil {
		who.Expires = c.expires.Load()
	}
	return who, err
}

// chooseLogin returns how to check the credentials of r, or nil for its certificate. Its
// errors are not failed logins: browsers ask without credentials first, and a page goes on
// asking after its session.
func (l *Logins) chooseLogin(c *Conn, r *http.Request) (start func(done func(error)), _ error) {
	if user, password, ok := r.BasicAuth(); ok && l.Passwords {
		c.name = user
		return func(done func(error)) { c.checkPassword(password, done) }, nil
	}
	if token, ok := BearerToken(r); ok && l.Tokens != nil {
		return func(done func(error)) {
			l.Tokens.Verify(token, c.abandoned, func(login oidc.Login, err error) { done(c.useToken(login, err)) })
		}, nil
	}
	missing := errLoginRequired
	if cookie := CookieValue(r, SessionCookie); cookie != "" && l.Browsers() {
		login, err := l.session(r.Context(), cookie)
		if err == nil {
			return func(done func(error)) { done(c.useToken(login, nil)) }, nil
		}
		missing = err
	}
	if c.NeedsLogin() {
		return nil, missing
	}
	return nil, nil
}

// Relayed returns the caller that HTTP has identified on this or another broker. It
// holds no connection.
func (l *Logins) Relayed(identity, addr string) (*admission.Caller, error) {
	c := l.Accept(admission.DefaultTenant, addr, nil, nil)
	c.Gate = new(transport.Gate)
	c.Introduce("http", "", "http")
	if l.Required {
		if identity == "" { // that broker has no logins
			return nil, errLoginRequired
		}
		c.name = Name(identity)
		c.user = Lookup(l.Image(), c.name)
		if identity != c.name {
			c.token = identity
		}
	}
	return c.newCaller(), nil
}
