package kafka

import (
	"cmp"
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
	maxLoginBytes      = 8 << 10  // of a frame
	maxTokenLoginBytes = 16 << 10 // once a token is announced, which may name 200 groups
	loginTimeout       = 10 * time.Second
	maxPendingLogins   = 4096 // or half of MaxConnections; one source gets a quarter of them
)

// beginLogin counts a connection as unidentified until end is called, and closes
// it if that takes too long. It fails if too many others are unidentified.
func (l *Listener) beginLogin(socket net.Conn) (end func(), ok bool) {
	s := l.server
	if !s.Logins.Required {
		return func() {}, true
	}
	limit := maxPendingLogins
	if all := s.Admission.Defaults().MaxConnections; all > 0 {
		limit = min(limit, max(all/2, 4))
	}
	source := auth.Source(socket.RemoteAddr().String())
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pending >= limit || l.pendingFrom[source] >= limit/4 {
		return nil, false
	}
	l.pending++
	l.pendingFrom[source]++
	timer := time.AfterFunc(loginTimeout, func() { socket.Close() })
	return sync.OnceFunc(func() {
		timer.Stop()
		l.mu.Lock()
		defer l.mu.Unlock()
		l.pending--
		if l.pendingFrom[source]--; l.pendingFrom[source] == 0 {
			delete(l.pendingFrom, source)
		}
	}), true
}

// precedesLogin reports whether an API is served to anyone.
func precedesLogin(key protocol.Key) bool {
	return key == protocol.APIVersions || key == protocol.SASLHandshake || key == protocol.SASLAuthenticate
}

// A loginHandler serves a connection's SASL exchange, and identifies its caller.
type loginHandler struct {
	*request
	out *frameWriter

	auth       *auth.Conn
	endLogin   func() // from beginLogin; set while a SASL login is owed
	renewing   bool   // a handshake has announced a new token (KIP-368)
	bareTokens bool   // the next frame is a SASL token, not a request
}

// frameLimit returns 0 unless a login is owed.
func (h *loginHandler) frameLimit() int64 {
	switch {
	case h.endLogin == nil:
		return 0
	case h.mechanism == string(wire.OAuthBearer):
		return maxTokenLoginBytes
	}
	return maxLoginBytes
}

func (h *loginHandler) saslHandshake(req *protocol.SASLHandshakeRequest) *protocol.SASLHandshakeResponse {
	resp := &protocol.SASLHandshakeResponse{Mechanisms: h.auth.Mechanisms()}
	switch {
	case h.auth.Renewable() && req.Mechanism == h.mechanism && h.header.Version > 0 && !h.renewing:
		h.renewing = true
	case h.mechanism != "" || h.caller != nil:
		resp.Code = protocol.IllegalSASLState
	case !slices.Contains(resp.Mechanisms, req.Mechanism):
		resp.Code = protocol.UnsupportedSASLMechanism
	default:
		h.mechanism, h.bareTokens = req.Mechanism, h.header.Version == 0
	}
	return resp
}

func (h *loginHandler) saslAuthenticate() error {
	var req protocol.SASLAuthenticateRequest
	if err := h.decode(&req); err != nil {
		return err
	}
	var resp protocol.SASLAuthenticateResponse
	var err error
	if h.mechanism == "" || h.caller != nil && !h.renewing {
		resp.Code, resp.Message = protocol.IllegalSASLState, "a login begins with SaslHandshake, and only one with a token is repeated"
	} else if resp.Token, err = h.loginStep(req.Token); wire.CodeOf(err).Retriable() {
		return err // clients retry after a disconnect, but not after a failed login
	} else if err != nil {
		resp.Code, resp.Message = protocol.SASLAuthenticationFailed, message(err)
	} else {
		resp.SessionMillis = h.auth.SessionMillis()
	}
	return h.out.respond(h.header, &resp)
}

// serveBareToken is saslAuthenticate after a handshake of version 0.
func (h *loginHandler) serveBareToken(token []byte) error {
	reply, err := h.loginStep(token)
	err = cmp.Or(err, h.auth.Gate.Wait())
	if err == nil {
		_, err = h.socket.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...))
	}
	return err
}

func (h *loginHandler) loginStep(token []byte) ([]byte, error) {
	type step struct {
		reply    []byte
		complete bool
	}
	s, err := await(h.request, func(done func(step, error)) {
		h.auth.Step(h.mechanism, token, func(reply []byte, complete bool, err error) { done(step{reply, complete}, err) })
	})
	if s.complete {
		h.bareTokens, h.renewing = false, false
		err = h.identify()
	}
	return s.reply, err
}

// identify sets the caller, which changes when its user does.
func (h *loginHandler) identify() (err error) {
	if h.caller, err = h.auth.Caller(); err == nil && h.endLogin != nil {
		h.endLogin()
		h.endLogin = nil
	}
	return err
}
