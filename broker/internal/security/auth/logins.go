package auth

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/security/oidc"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// Config connects Logins to a broker.
type Config struct {
	Required         bool // otherwise every connection is anonymous and unrestricted
	Passwords        bool
	CertificateField string // cn, subject, dns or uri; none: certificates name no principal

	Tokens *oidc.Provider // nil: tokens are not accepted

	Image     func() *coord.Image
	Barrier   func(done func(error)) // waits until Image is current
	Submit    func(coord.Command, func(coord.Result, error))
	Admission *admission.Controller
	Guard     admission.Guard
	Work      *work.Set
	Now       func() mem.Now
	NewID     func() wire.UUID // unpredictable
	// OnFailure reports a failed login. who.Principal is the name claimed.
	OnFailure func(who *admission.Caller, reason string)
	// OnLogin, unless nil, reports a successful login by a SASL mechanism, by "certificate" or as "anonymous".
	OnLogin func(who *admission.Caller, mechanism string)
}

// Logins authenticates a broker's connections. It is safe for concurrent use.
type Logins struct {
	Config
	hashing  *work.Stack // bounds the CPU that PLAIN logins take
	throttle *throttle

	succeeded, failed, throttled, revoked, expired atomic.Int64

	mu      sync.Mutex
	conns   map[*Conn]struct{} // logged in
	version int64              // of UserTable
}

func unauthenticated(format string, args ...any) error {
	return wire.Errorf(wire.CodeUnauthenticated, format, args...)
}

var (
	errLoginRequired       = unauthenticated("this broker requires a login")
	errWrongPassword       = unauthenticated("wrong user name or password")
	errMalformed           = unauthenticated("malformed or unexpected SASL message")
	errRevoked             = unauthenticated("the login is no longer valid: the user was deleted, the password changed or the certificate expired")
	errGone          error = wire.Errorf(wire.CodeTimeout, "the client left before its login was checked")
	errBusy          error = &wire.Error{Code: wire.CodeBusy, Message: "too many logins are in progress", RetryAfter: time.Second}
)

func errThrottled(wait time.Duration) error {
	return &wire.Error{Code: wire.CodeQuota, Message: "too many failed logins", RetryAfter: wait}
}

// New returns the logins of a broker.
func New(c Config) *Logins {
	l := &Logins{Config: c}
	if c.Required {
		l.hashing, l.throttle, l.conns = c.Work.NewStack("a login", 1024), &throttle{seed: c.NewID()}, map[*Conn]struct{}{}
	}
	if c.Tokens != nil {
		c.Work.Every(c.Work.NewQueue("the expiry of tokens", 1, 0), sweepEvery, l.sweep)
	}
	return l
}

// Refresh applies changed users to the open connections.
func (l *Logins) Refresh(image *coord.Image) {
	var conns []*Conn
	l.mu.Lock()
	if version := image.TableVersion(UserTable); version != l.version {
		l.version, conns = version, slices.Collect(maps.Keys(l.conns))
	}
	l.mu.Unlock()
	for _, c := range conns {
		c.mu.Lock()
		c.refresh()
		c.mu.Unlock()
	}
}

func (l *Logins) track(c *Conn, open bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if open {
		l.conns[c] = struct{}{}
	} else {
		delete(l.conns, c)
	}
}

// WriteMetrics writes the login counters.
func (l *Logins) WriteMetrics(w *metrics.Writer) {
	w.Family("teralog_logins_total", metrics.Counter, "Login attempts by outcome.", "outcome")
	w.Sample(float64(l.succeeded.Load()), "ok")
	w.Sample(float64(l.failed.Load()), "failed")
	w.Sample(float64(l.throttled.Load()), "throttled")
	w.Counter("teralog_connections_revoked_total", "Connections closed because their login ceased to be valid.", float64(l.revoked.Load()))
	w.Counter("teralog_connections_expired_total", "Connections closed because their token expired.", float64(l.expired.Load()))
	l.Tokens.WriteMetrics(w)
}
