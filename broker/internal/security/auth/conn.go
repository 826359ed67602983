package auth

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// A refused connection stays open for a moment so that the client can read why.
// A revoked one may be waiting for the response to its own password change.
const (
	refusedLinger = 100 * time.Millisecond
	revokedLinger = 2 * time.Second
)

// A Conn is the login state of one connection, which gets one attempt; only
// a token may be followed by others. It is safe for concurrent use.
type Conn struct {
	Gate *transport.Gate // of its callers; the listener sets it before any other call
	// Gone, if set, reports whether the client has left or timed out, so that its login is not worth checking.
	// A listener needs it if it does not call Close while a Step waits. Any goroutine may call it.
	Gone func() bool

	logins       *Logins
	policy       Policy
	tenant, addr string
	encrypted    bool
	certificate  *x509.Certificate // verified, and usable as a principal; or nil
	hangUp       func()
	caller       atomic.Pointer[admission.Caller] // nil unless logged in
	expires      atomic.Int64                     // of its token, in Unix milliseconds; 0: it has none
	sparedUntil  atomic.Int64                     // see Spare

	mu        sync.Mutex
	mechanism wire.Mechanism // empty until an exchange begins
	scram     *scram         // set between its two steps
	verifying bool           // a token is being checked
	token     string         // the identity that its token gives, or that of Anonymous; else empty
	name      string
	user      User
	err       error // final

	protocol, software, client string // see Introduce
}

// Accept returns the state of a new connection to a tenant's listener. state is
// nil for plaintext. hangUp closes the connection without blocking. The listener
// must call Close at the end.
func (l *Logins) Accept(tenant, addr string, state *tls.ConnectionState, hangUp func()) *Conn {
	return l.AcceptUnder(Policy{}, tenant, addr, state, hangUp)
}

// AcceptUnder is Accept for a listener with a policy of its own.
func (l *Logins) AcceptUnder(p Policy, tenant, addr string, state *tls.ConnectionState, hangUp func()) *Conn {
	c := &Conn{logins: l, policy: p, tenant: tenant, addr: addr, encrypted: state != nil, hangUp: hangUp}
	if l.Required && l.CertificateField != "none" && !p.IgnoreCertificate && state != nil && len(state.VerifiedChains) > 0 {
		c.certificate = state.VerifiedChains[0][0]
	}
	return c
}

// Introduce records what the client says of itself before it logs in.
func (c *Conn) Introduce(protocol, software, client string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.protocol, c.software, c.client = protocol, fmt.Sprintf("%.100s", software), fmt.Sprintf("%.*s", admission.MaxClientName, client)
}

// NeedsLogin reports whether Caller can only succeed after a SASL exchange.
func (c *Conn) NeedsLogin() bool {
	return c.logins.Required && c.certificate == nil && !c.policy.Anonymous
}

// Caller returns who sends the connection's requests. Without a SASL login,
// the first call takes the principal from the client certificate, or else from the Policy.
func (c *Conn) Caller() (*admission.Caller, error) {
	c.endIfExpired()
	expired := c.certificate != nil && c.logins.Now().Wall > c.certificate.NotAfter.UnixMilli()
	if who := c.caller.Load(); who != nil && !expired {
		return who, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.err != nil:
	case expired:
		c.revoke()
	case c.caller.Load() != nil:
	case !c.logins.Required:
		c.connect()
	case c.NeedsLogin() || c.mechanism != "":
		c.fail(errLoginRequired)
	case c.certificate == nil:
		c.admitAnonymous()
	default:
		c.useCertificate()
	}
	return c.caller.Load(), c.err
}

func (c *Conn) useCertificate() {
	var err error
	if c.name, err = certificatePrincipal(c.certificate, c.logins.CertificateField); err != nil {
		c.fail(err)
		return
	}
	c.user = Lookup(c.logins.Image(), c.name)
	c.succeed()
}

// Step handles one SASL message. done runs once, on any goroutine.
func (c *Conn) Step(mechanism string, message []byte, done func(reply []byte, complete bool, err error)) {
	if !c.logins.Required {
		done(nil, false, wire.Errorf(wire.CodeUnsupported, "this broker has no logins"))
		return
	}
	if wire.Mechanism(mechanism) == wire.OAuthBearer && slices.Contains(c.Mechanisms(), mechanism) {
		c.stepToken(string(message), func(err error) { done(nil, err == nil, err) })
		return
	}
	c.mu.Lock()
	reply, password := c.step(wire.Mechanism(mechanism), string(message))
	complete, err := c.caller.Load() != nil, c.err
	c.mu.Unlock()
	switch {
	case err != nil:
		done(nil, false, err)
	case wire.Mechanism(mechanism) == wire.SASLPlain:
		c.checkPassword(password, func(err error) { done(nil, err == nil, err) })
	default:
		done([]byte(reply), complete, nil)
	}
}

// step returns SCRAM's reply, or the password of PLAIN that remains to be checked.
func (c *Conn) step(m wire.Mechanism, message string) (reply, password string) {
	ok := true
	switch s := c.scram; {
	case c.err != nil:
	case s != nil && m == c.mechanism:
		c.scram = nil
		c.conclude(c.attempt(func() (valid bool) {
			reply, valid = s.finish(message)
			return valid
		}))
	case c.mechanism != "" || c.caller.Load() != nil:
		ok = false
	case !slices.Contains(c.Mechanisms(), string(m)):
		c.fail(unauthenticated("unsupported mechanism; this listener offers %s", cmp.Or(strings.Join(c.Mechanisms(), ", "), "no SASL mechanism")))
	case m == wire.SASLPlain:
		c.name, password, ok = parsePlain(message)
	default:
		if c.scram, ok = parseClientFirst(message); ok {
			image, nonce := c.logins.Image(), c.logins.NewID()
			c.name, c.user = c.scram.user, Lookup(image, c.scram.user)
			reply = c.scram.challenge(c.user.verifier(image, c.name, m), hex.EncodeToString(nonce[:]))
		}
	}
	if c.mechanism = m; !ok {
		c.fail(errMalformed)
	}
	return reply, password
}

// checkPassword logs c.name in, hashing the password on a worker.
func (c *Conn) checkPassword(password string, done func(error)) {
	image := c.logins.Image()
	user := Lookup(image, c.name)
	finish := func(err error) {
		c.mu.Lock()
		c.user, c.mechanism = user, wire.SASLPlain
		c.conclude(err)
		err = c.err
		c.mu.Unlock()
		done(err)
	}
	matches := func() bool { return user.verifier(image, c.name, wire.SCRAMSHA256).MatchesPassword(password) }
	check := func() {
		if c.abandoned() {
			finish(errGone)
		} else {
			finish(c.attempt(matches))
		}
	}
	if !c.logins.hashing.Submit(check, nil) {
		finish(errBusy)
	}
}

// abandoned ends a connection whose client has gone, and reports whether it has ended.
// That is not a failed login, so it is neither counted nor audited.
func (c *Conn) abandoned() bool {
	gone := c.Gone != nil && c.Gone()
	c.mu.Lock()
	defer c.mu.Unlock()
	if gone && c.err == nil && c.caller.Load() == nil { // an earlier token stays valid for the requests that are left
		c.err = errGone
	}
	return gone || c.err != nil
}

// attempt runs verify under the throttle.
func (c *Conn) attempt(verify func() bool) error {
	switch ok, wait := c.logins.throttle.attempt(Source(c.addr), c.name, c.logins.Now(), verify); {
	case wait > 0:
		return errThrottled(wait)
	case !ok:
		return errWrongPassword
	}
	return nil
}

func (c *Conn) conclude(err error) {
	switch {
	case c.err != nil:
	case err != nil:
		c.fail(err)
	default:
		c.succeed()
	}
}

func (c *Conn) newCaller() *admission.Caller {
	who := c.logins.Admission.NewCaller(c.currentTenant(), c.addr, c.encrypted)
	who.Protocol, who.Software = c.protocol, c.software
	who.Gate = c.Gate
	who.SetClient(c.client)
	if c.logins.Required {
		c.user.grant(who, c.identity())
		who.Guard = c.logins.Guard
	}
	return who
}

func (c *Conn) currentTenant() string {
	if !c.logins.Required {
		return c.tenant
	}
	return cmp.Or(c.user.tenantOf(c.logins.Image(), c.identity()), c.tenant)
}

// applyRights gives the connection's Caller the current roles, and replaces it if more has changed.
func (c *Conn) applyRights() {
	who := c.caller.Load()
	who.SetRoles(c.identity(), c.user.rolesOf(c.identity()))
	if who.Superuser != c.user.Superuser || who.Tenant != c.currentTenant() {
		c.disconnect()
		c.connect()
	}
}

func (c *Conn) identity() string { return cmp.Or(c.token, c.name) }

func (c *Conn) countLogin() {
	c.logins.succeeded.Add(1)
	withoutSASL := "certificate"
	if c.certificate == nil {
		withoutSASL = "anonymous"
	}
	if c.logins.OnLogin != nil {
		c.logins.OnLogin(c.newCaller(), cmp.Or(string(c.mechanism), withoutSASL))
	}
}

func (c *Conn) succeed() {
	c.countLogin()
	c.logins.track(c, true)
	c.connect()
	c.refresh() // the user may have changed during the exchange
}

func (c *Conn) connect() {
	who := c.newCaller()
	if err := c.logins.Admission.Connect(who); err != nil {
		c.end(err, refusedLinger)
		return
	}
	c.caller.Store(who)
}

func (c *Conn) disconnect() {
	if who := c.caller.Swap(nil); who != nil {
		c.logins.Admission.Disconnect(who)
	}
}

// refresh follows a change of the connection's user.
func (c *Conn) refresh() {
	image := c.logins.Image()
	if c.err != nil {
		return
	}
	who := c.caller.Load()
	if item, _ := image.Get(UserTable, c.name); item.Version == c.user.Version {
		c.applyRights() // the tenant of a role may have changed
		return
	}
	user := Lookup(image, c.name)
	byPassword := c.mechanism != "" && c.token == ""
	if user.Version == 0 || byPassword && !user.samePassword(c.user) || c.token != "" && user.Superuser {
		c.revoke()
		return
	}
	if c.user.Superuser && !user.Superuser {
		who.Revoke()
	}
	c.user = user
	c.applyRights()
}

func (c *Conn) revoke() {
	if who := c.caller.Load(); who != nil {
		who.Revoke()
	}
	c.logins.revoked.Add(1)
	c.end(errRevoked, revokedLinger)
}

func (c *Conn) fail(err error) {
	if wire.CodeOf(err).Retriable() {
		c.logins.throttled.Add(1)
	} else {
		c.logins.failed.Add(1)
	}
	who := c.newCaller()
	if wire.CheckPrincipal(c.name) != nil {
		who.Principal = ""
	}
	c.logins.OnFailure(who, err.Error())
	c.end(err, refusedLinger)
}

func (c *Conn) end(err error, linger time.Duration) {
	c.err = err
	c.disconnect()
	c.Gate.Then(func(error) { c.logins.Work.Wheel().At(c.logins.Now().Mono+linger, c.hangUp) })
}

// Close releases the connection's share of its quotas. c may be nil.
func (c *Conn) Close() {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = wire.CodeShuttingDown
	c.disconnect()
	c.logins.track(c, false)
}
