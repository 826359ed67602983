package auth

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"iter"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// sessionTable holds the sessions of browsers, so that a logout ends one on all brokers. The
// cookie is a random text, of which the key is a hash. The value is
//
//	| expiry i64 | identity |
const sessionTable = "sessions"

// EndedSession is the value of the cookie after a logout.
const EndedSession = "ended"

const (
	maxUserSessions    = 16       // a further login ends the oldest
	maxSessionBytes    = 32 << 20 // of all sessions
	maxSessionRemovals = 1024     // of expired ones, with each login
)

var errSessionEnded = unauthenticated("the session has ended; log in again")

// Secure reports whether a browser must have reached r's address over HTTPS, if perhaps
// through a proxy. Only loopback does without.
func Secure(r *http.Request) bool { return r.TLS != nil || !config.IsLoopback(hostPort(r.Host)) }

func hostPort(host string) string {
	if _, _, err := net.SplitHostPort(host); err != nil {
		return host + ":80"
	}
	return host
}

// Cookie returns a cookie for the response to r that scripts cannot read, and that neither
// another host nor plain HTTP can set. It must be Lax to arrive with the provider's redirect.
func Cookie(r *http.Request, name, value string) *http.Cookie {
	c := &http.Cookie{Name: "teralog-" + name, Value: value, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode}
	if Secure(r) {
		c.Name, c.Secure = "__Host-"+c.Name, true
	}
	return c
}

// CookieValue returns the value of a Cookie that r carries, or "".
func CookieValue(r *http.Request, name string) string {
	c, err := r.Cookie(Cookie(r, name, "").Name)
	if err != nil {
		return ""
	}
	return c.Value
}

// SessionCookie names the Cookie with the session.
const SessionCookie = "session"

// Browsers reports whether browsers can log in at the identity provider.
func (l *Logins) Browsers() bool { return l.Tokens != nil && l.Tokens.Console.ClientID != "" }

// sessionKey returns the key of a cookie in sessionTable. A new issuer or client ends all sessions.
func (l *Logins) sessionKey(cookie string) string {
	sum := sha256.Sum256([]byte(strings.Join([]string{l.Tokens.Issuer, l.Tokens.Console.ClientID, cookie}, separator)))
	return hex.EncodeToString(sum[:])
}

func encodeSession(login oidc.Login) []byte {
	return append(wire.Append64(nil, login.Expires), tokenIdentity(login.User, login.Roles)...)
}

// splitSession gives a missing value the expiry 0.
func splitSession(value []byte) (expires int64, user, roles []byte) {
	if len(value) < 8 {
		return 0, nil, nil
	}
	user, roles, _ = bytes.Cut(value[8:], []byte(separator))
	return wire.NewReader(value).I64(), user, roles
}

func decodeSession(value []byte) oidc.Login {
	expires, user, roles := splitSession(value)
	login := oidc.Login{User: string(user), Expires: expires}
	if len(roles) > 0 {
		login.Roles = strings.Split(string(roles), separator)
	}
	return login
}

// session returns the login of a cookie, or errSessionEnded. It blocks until the metadata is
// current, since a broker that lags would miss a logout.
func (l *Logins) session(ctx context.Context, cookie string) (oidc.Login, error) {
	if cookie == "" || cookie == EndedSession {
		return oidc.Login{}, errSessionEnded
	}
	if _, err := task.Block(ctx, nil, nil, task.NoValue(l.Barrier)); err != nil {
		return oidc.Login{}, wire.Errorf(wire.CodeBusy, "this broker cannot check the session without the controller; a password works at /?login=password")
	}
	item, _ := l.Image().Get(sessionTable, l.sessionKey(cookie))
	if login := decodeSession(item.Value); l.Now().Wall < login.Expires {
		return login, nil
	}
	return oidc.Login{}, errSessionEnded
}

// addSession returns the writes that add a session to the stored ones, and keep those bounded.
func addSession(stored iter.Seq[coord.Item], key string, login oidc.Login, now int64) ([]coord.Op, error) {
	var ended, own []coord.Item
	size := 0
	for item := range stored {
		switch expires, user, _ := splitSession(item.Value); {
		case expires <= now:
			ended = append(ended, item)
		case string(user) == login.User:
			own = append(own, item)
		default:
			size += len(item.Key) + len(item.Value)
		}
	}
	if size >= maxSessionBytes {
		return nil, wire.Errorf(wire.CodeBusy, "the console has too many sessions")
	}
	slices.SortFunc(own, func(a, b coord.Item) int { return cmp.Compare(a.Version, b.Version) })
	ops := []coord.Op{{Table: sessionTable, Key: key, Value: encodeSession(login)}}
	for _, item := range slices.Concat(own[:max(len(own)+1-maxUserSessions, 0)], ended[:min(len(ended), maxSessionRemovals)]) {
		ops = append(ops, coord.Op{Table: sessionTable, Key: item.Key, Delete: true})
	}
	return ops, nil
}

func (l *Logins) put(ctx context.Context, ops ...coord.Op) error {
	_, err := task.Block(ctx, nil, nil, func(done func(coord.Result, error)) { l.Submit(coord.Put{Ops: ops}, done) })
	return err
}

// EndSession ends the session of r, if it has one. Once it has succeeded, no broker accepts the cookie. It blocks.
func (l *Logins) EndSession(r *http.Request) error {
	ctx := context.WithoutCancel(r.Context()) // people close the page at once
	cookie := CookieValue(r, SessionCookie)
	switch _, err := l.session(ctx, cookie); {
	case err == errSessionEnded:
		return nil
	case err != nil:
		return err
	}
	return l.put(ctx, coord.Op{Table: sessionTable, Key: l.sessionKey(cookie), Delete: true})
}

// BeginSession completes the login of a browser that the provider has sent back to
// callback, and returns the value of its SessionCookie. It blocks.
func (l *Logins) BeginSession(r *http.Request, attempt oidc.Attempt, callback string) (cookie string, err error) {
	c := l.acceptHTTP(r)
	defer c.Close()
	var login oidc.Login
	// Each attempt costs the provider a request. The source stands in for the user, who is not known yet.
	source := Source(c.addr)
	_, wait := l.throttle.attempt(source, separator+source.String(), l.Now(), func() bool {
		login, err = l.Tokens.Redeem(r.Context(), attempt, callback, r.URL.Query())
		return err == nil
	})
	if wait > 0 {
		err = errThrottled(wait)
	}
	if err := c.useToken(login, err); err != nil {
		return "", err
	}
	if err := l.EndSession(r); err != nil { // the browser could no longer log out of it
		return "", err
	}
	cookie = rand.Text()
	ops, err := addSession(l.Image().Items(sessionTable, ""), l.sessionKey(cookie), login, l.Now().Wall)
	if err != nil {
		return "", err
	}
	return cookie, l.put(r.Context(), ops...)
}
