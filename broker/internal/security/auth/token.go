package auth

import (
	"time"

	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/wire"
)

// sweepEvery bounds how long a connection that sends nothing outlasts its token.
const sweepEvery = time.Second

var (
	errTokenExpired   = unauthenticated("the token has expired")
	errTokenSuperuser = unauthenticated("the token names a superuser, who logs in only with a password or certificate")
	errOtherUser      = unauthenticated("the token names another user than the login")
)

// stepToken handles an OAUTHBEARER message: the connection's login, or a renewal of it.
func (c *Conn) stepToken(message string, done func(error)) {
	token, asUser, ok := parseBearer(message)
	c.mu.Lock()
	begun := c.mechanism != "" || c.caller.Load() != nil
	if c.err == nil && (!ok || c.verifying || begun && !c.Renewable()) {
		c.fail(errMalformed)
	}
	err := c.err
	if err == nil {
		c.mechanism, c.verifying = wire.OAuthBearer, true
	}
	c.mu.Unlock()
	if err != nil {
		done(err)
		return
	}
	c.logins.Tokens.Verify(token, c.abandoned, func(login oidc.Login, err error) {
		if err == nil && asUser != "" && asUser != login.User {
			err = errOtherUser
		}
		done(c.useToken(login, err))
	})
}

// useToken applies the outcome of a verification, and returns the connection's error.
func (c *Conn) useToken(login oidc.Login, err error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mechanism, c.verifying = wire.OAuthBearer, false
	if err == nil && login.Expires <= c.logins.Now().Wall { // it has waited for a key
		err = errTokenExpired
	}
	switch {
	case c.err != nil:
	case c.Renewable():
		c.renew(login, err)
	default:
		c.name = login.User
		if err == nil {
			c.user = Lookup(c.logins.Image(), c.name)
			c.token = tokenIdentity(login.User, login.Roles)
		}
		// Such a login would act as the superuser wherever only names are kept, as for a topic's owner.
		if c.user.Superuser {
			err = errTokenSuperuser
		}
		if c.conclude(err); c.err == nil {
			c.expires.Store(login.Expires)
		}
	}
	return c.err
}

// renew keeps the Caller of the same tenant, so that requests in progress carry on with the new roles.
func (c *Conn) renew(login oidc.Login, err error) {
	identity := tokenIdentity(login.User, login.Roles)
	switch {
	case err != nil && wire.CodeOf(err).Retriable(): // the old token is as valid as before
	case err != nil:
		c.fail(err)
	case login.User != c.name:
		c.fail(errOtherUser)
	case identity != c.token || login.Expires != c.expires.Load():
		c.token = identity
		c.expires.Store(login.Expires)
		c.applyRights()
		c.countLogin()
	}
}

// Renewable reports whether the connection has logged in with a token, and so may send another.
func (c *Conn) Renewable() bool { return c.expires.Load() != 0 }

// SessionMillis returns for how much longer the login is valid, or 0 if it has no end.
func (c *Conn) SessionMillis() int64 {
	if !c.Renewable() {
		return 0
	}
	return max(c.expires.Load()-c.logins.Now().Wall, 1)
}

// Expired reports whether the connection's token has expired.
func (c *Conn) Expired() bool {
	expires := c.expires.Load()
	return expires != 0 && expires <= c.logins.Now().Wall
}

// Spare keeps the connection open until a monotonic time although its token expires, so that it can
// send another. Caller still closes it, and the listener must check Expired before it completes
// a request that is in progress.
func (c *Conn) Spare(until time.Duration) { c.sparedUntil.Store(int64(until)) }

// endIfExpired closes the connection before it denies the requests in progress. Clients
// retry after a disconnect, but not after a denial.
func (c *Conn) endIfExpired() {
	if !c.Expired() {
		return
	}
	c.hangUp()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	c.caller.Load().Revoke()
	c.err = errTokenExpired
	c.disconnect()
	c.logins.expired.Add(1)
}

// sweep ends the connections whose tokens have expired. It polls, since the cluster time may step.
func (l *Logins) sweep() {
	var due []*Conn
	now := l.Now()
	l.mu.Lock()
	for c := range l.conns {
		if c.Renewable() && c.expires.Load() <= now.Wall && time.Duration(c.sparedUntil.Load()) <= now.Mono {
			due = append(due, c)
		}
	}
	l.mu.Unlock()
	for _, c := range due {
		c.endIfExpired()
	}
}
