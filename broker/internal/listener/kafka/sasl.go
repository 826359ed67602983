package kafka

import (
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/wire"
)

// Limits of a connection that has yet to log in.
const (
	maxLoginBytes    = 8 << 10 // of a frame
	loginTimeout     = 10 * time.Second
	maxPendingLogins = 4096 // or half of MaxConnections; one source gets a quarter of them
)

// beginLogin counts a connection as unidentified until end is called, and closes
// it if that takes too long. It fails if too many others are unidentified.
func (s *Server) beginLogin(socket net.Conn) (end func(), ok bool) {
	if !s.Logins.Required {
		return func() {}, true
	}
	limit := maxPendingLogins
	if all := s.Admission.Defaults().MaxConnections; all > 0 {
		limit = min(limit, max(all/2, 4))
	}
	source := auth.Source(socket.RemoteAddr().String())
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending >= limit || s.pendingFrom[source] >= limit/4 {
		return nil, false
	}
	s.pending++
	s.pendingFrom[source]++
	timer := time.AfterFunc(loginTimeout, func() { socket.Close() })
	return sync.OnceFunc(func() {
		timer.Stop()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.pending--
		if s.pendingFrom[source]--; s.pendingFrom[source] == 0 {
			delete(s.pendingFrom, source)
		}
	}), true
}

// precedesLogin reports whether an API is served to anyone.
func precedesLogin(key protocol.Key) bool {
	return key == protocol.APIVersions || key == protocol.SASLHandshake || key == protocol.SASLAuthenticate
}

func (c *conn) saslHandshake(req *protocol.SASLHandshakeRequest) *protocol.SASLHandshakeResponse {
	resp := &protocol.SASLHandshakeResponse{Mechanisms: c.login.Mechanisms()}
	switch {
	case c.mechanism != "" || c.caller != nil:
		resp.Code = protocol.IllegalSASLState
	case !slices.Contains(resp.Mechanisms, req.Mechanism):
		resp.Code = protocol.UnsupportedSASLMechanism
	default:
		c.mechanism, c.bareTokens = req.Mechanism, c.header.Version == 0
	}
	return resp
}

func (c *conn) saslAuthenticate() error {
	var req protocol.SASLAuthenticateRequest
	if err := c.decode(&req); err != nil {
		return err
	}
	var resp protocol.SASLAuthenticateResponse
	var err error
	if c.mechanism == "" || c.caller != nil {
		resp.Code, resp.Message = protocol.IllegalSASLState, "a login begins with SaslHandshake and happens once"
	} else if resp.Token, err = c.loginStep(req.Token); wire.CodeOf(err).Retriable() {
		return err // clients retry after a disconnect, but not after a failed login
	} else if err != nil {
		resp.Code, resp.Message = protocol.SASLAuthenticationFailed, message(err)
	}
	return c.respond(c.header, &resp)
}

// serveBareToken is saslAuthenticate after a handshake of version 0.
func (c *conn) serveBareToken(token []byte) error {
	reply, err := c.loginStep(token)
	if err == nil {
		_, err = c.socket.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...))
	}
	return err
}

func (c *conn) loginStep(token []byte) ([]byte, error) {
	type step struct {
		reply    []byte
		complete bool
	}
	s, err := await(c, func(done func(step, error)) {
		c.login.Step(c.mechanism, token, func(reply []byte, complete bool, err error) { done(step{reply, complete}, err) })
	})
	if s.complete {
		c.bareTokens = false
		err = c.identify()
	}
	return s.reply, err
}

// identify sets the caller, which changes when its user does.
func (c *conn) identify() (err error) {
	if c.caller, err = c.login.Caller(); err == nil && c.endLogin != nil {
		c.endLogin()
		c.endLogin = nil
	}
	return err
}
