package rpc

import (
	"cmp"
	"context"
	"errors"
	"net"

	"github.com/teralog/teralog/internal/auth/bearer"
	"github.com/teralog/teralog/wire"
)

// login authenticates a new connection. A broker without logins needs none,
// which lets clients get their credentials before a cluster requires them.
func (c *Conn) login(ctx context.Context, creds *wire.Credentials) (err error) {
	if creds.Tokens != nil {
		return c.loginWithTokens(ctx, creds.Tokens)
	}
	m, steps := cmp.Or(creds.Mechanism, wire.SCRAMSHA256), 0
	exchange := func(message string) (string, error) {
		var resp wire.AuthenticateResponse
		steps++
		err := c.Do(ctx, &wire.AuthenticateRequest{Mechanism: m, Message: message}, &resp)
		return resp.Message, err
	}
	switch {
	case m == wire.SCRAMSHA256 || m == wire.SCRAMSHA512:
		err = creds.SCRAM(exchange)
	case m == wire.OAuthBearer:
		err = wire.Errorf(wire.CodeUnauthenticated, "%s needs a source of tokens", m)
	case m != wire.SASLPlain:
		err = wire.Errorf(wire.CodeUnauthenticated, "unknown mechanism %q; use %s, %s or %s", m, wire.SCRAMSHA256, wire.SCRAMSHA512, wire.SASLPlain)
	case c.sock.TLS() == nil:
		err = wire.Errorf(wire.CodeUnauthenticated, "PLAIN would send the password unencrypted; use TLS or SCRAM")
	default:
		_, err = exchange("\x00" + creds.User + "\x00" + creds.Password)
	}
	if steps == 1 && errors.Is(err, wire.CodeUnsupported) {
		return nil
	}
	return err
}

// loginWithTokens logs in, and renews the login until the connection ends.
func (c *Conn) loginWithTokens(ctx context.Context, tokens wire.TokenSource) error {
	login := func(ctx context.Context) (int64, error) {
		token, err := tokens.Token(ctx)
		if err != nil {
			return 0, err
		}
		if err := bearer.Check(token); err != nil {
			return 0, wire.Errorf(wire.CodeUnauthenticated, "%v", err)
		}
		var resp wire.AuthenticateResponse
		err = c.Do(ctx, &wire.AuthenticateRequest{Mechanism: wire.OAuthBearer, Message: bearer.Message(token)}, &resp)
		return resp.SessionMillis, err
	}
	if remote, ok := c.sock.RemoteAddr().(*net.TCPAddr); ok && c.sock.TLS() == nil && !remote.IP.IsLoopback() {
		return wire.Errorf(wire.CodeUnauthenticated, "%s would send the token unencrypted; use TLS", wire.OAuthBearer)
	}
	millis, err := login(ctx)
	if errors.Is(err, wire.CodeUnsupported) {
		return nil
	}
	if err == nil {
		open, cancel := context.WithCancel(context.Background())
		c.mu.Lock()
		c.endRenewals = cancel
		c.mu.Unlock()
		go bearer.Renew(open, millis, login)
	}
	return err
}
