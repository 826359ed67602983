package kafka

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

// Limits of a connection that has yet to log in.
const (
	maxLoginBytes = 16 << 10 // of a frame
	loginTimeout  = 30 * time.Second
)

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
	if c.caller, err = c.login.Caller(); err == nil && c.loginTimer != nil {
		c.loginTimer.Stop()
		c.loginTimer = nil
	}
	return err
}
