package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"io"
	"net"
	"net/http"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/config"
	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/wire"
)

// A browser's session is a cookie that every broker can check, and that none stores:
//
//	base64url( | HMAC-SHA-256 of the rest | expiry i64 | identity | )

// EndedSession is the value of the cookie after a logout.
const EndedSession = "ended"

// maxCookieBytes leaves space for the name within the 4,096 bytes that browsers keep.
const maxCookieBytes = 4000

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

// sessionKey returns nil if the cluster has no secret. A new issuer or client ends all sessions.
func (l *Logins) sessionKey() []byte {
	secret, ok := l.Image().Get(SecretTable, SecretKey)
	if !ok {
		return nil
	}
	h := hmac.New(sha256.New, secret.Value)
	io.WriteString(h, strings.Join([]string{"session", l.Tokens.Issuer, l.Tokens.Console.ClientID}, separator))
	return h.Sum(nil)
}

func sign(key, payload []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(payload)
	return h.Sum(nil)
}

func sealSession(key []byte, login oidc.Login) string {
	payload := append(wire.Append64(nil, login.Expires), tokenIdentity(login.User, login.Roles)...)
	return base64.RawURLEncoding.EncodeToString(append(sign(key, payload), payload...))
}

func openSession(key []byte, cookie string) (login oidc.Login, ok bool) {
	b, err := base64.RawURLEncoding.DecodeString(cookie)
	if err != nil || len(key) == 0 || len(b) < sha256.Size+8 || !hmac.Equal(b[:sha256.Size], sign(key, b[sha256.Size:])) {
		return login, false
	}
	name, roles, _ := strings.Cut(string(b[sha256.Size+8:]), separator)
	login = oidc.Login{User: name, Expires: wire.NewReader(b[sha256.Size:]).I64()}
	if roles != "" {
		login.Roles = strings.Split(roles, separator)
	}
	return login, true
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
	cookie = sealSession(l.sessionKey(), login)
	if err == nil && len(cookie) > maxCookieBytes {
		err = unauthenticated("the user's %d roles do not fit a cookie; have the provider put fewer in the ID token", len(login.Roles))
	}
	if err := c.useToken(login, err); err != nil {
		return "", err
	}
	return cookie, nil
}
