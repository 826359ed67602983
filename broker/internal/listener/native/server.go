package native

import (
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/job/backup"
	"github.com/teralog/teralog/broker/internal/job/mirror"
	"github.com/teralog/teralog/broker/internal/ops/access"
	"github.com/teralog/teralog/broker/internal/ops/activity"
	"github.com/teralog/teralog/broker/internal/ops/admin"
	"github.com/teralog/teralog/broker/internal/ops/clusterfile"
	"github.com/teralog/teralog/broker/internal/ops/inject"
	"github.com/teralog/teralog/broker/internal/ops/overrides"
	"github.com/teralog/teralog/broker/internal/security"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// MaxHoldOff bounds how long a connection over its quota is left unread.
const MaxHoldOff = 100 * time.Millisecond

// Config names the services that requests go to.
type Config struct {
	Node      *node.Node
	Admission *admission.Controller
	Logins    *auth.Logins
	Security  *security.Service

	Data         *dataplane.Plane
	Coordinators *coordinators.Set
	Damage       *coordinators.Damage
	Mirrors      *mirror.Service
	Backups      *backup.Service

	Topics  *admin.Topics
	Cluster *admin.Service
	Logs    *admin.Logs
	Local   *admin.Local

	Activity  *activity.Service
	Overrides *overrides.Service
	Files     *clusterfile.Service
	Faults    *inject.Service // nil in production

	Overview func(*admission.Caller, struct{}, func(any, error)) // for the consoles of all brokers
}

// A Server is a broker's native listener. It is safe for concurrent use.
type Server struct {
	Config

	conns      *wire.Server
	routes     map[wire.API]*route // fixed after NewServer
	socketless session             // shared by calls without a connection

	refusesRelayed atomic.Bool
}

// A route is the handler of one API on the client listeners.
type route struct {
	serve    func(*wire.Call)
	requests mem.Counter
}

// NewServer installs a server as the handler of conns, which must not be serving yet.
func NewServer(c Config, conns *wire.Server) *Server {
	s := &Server{Config: c, conns: conns, routes: map[wire.API]*route{}}
	s.socketless.caller.Store(new(admission.Caller))
	s.socketless.produced.Store(true) // such calls are never timed
	for api, serve := range s.clientHandlers() {
		s.routes[api] = &route{serve: serve}
	}
	if c.Faults != nil {
		routeFaults(s)
	}
	conns.Handler, conns.Greet, conns.Refused = s, s.greet, c.Admission.CountRefusal
	conns.Session, conns.Closed = newSession, closeSession
	return s
}

// Serve accepts clients until the connections are shut down. tenant is empty for the
// main listeners, and secure is nil for plaintext.
func (s *Server) Serve(ln net.Listener, tenant string, secure func() *tls.Config) error {
	if secure != nil {
		return s.conns.ServeTLSFor(ln, tenant, secure)
	}
	return s.conns.ServeFor(ln, tenant)
}

// ServeCall serves one request. It never blocks, so it may run on the connection's reader.
func (s *Server) ServeCall(c *wire.Call) {
	r := s.routes[c.API]
	if r == nil {
		c.ReplyError(wire.Errorf(wire.CodeUnsupported, "%v is not served here", c.API))
		return
	}
	r.requests.Add(1)
	if c.API == wire.APIAuthenticate {
		r.serve(c)
		return
	}
	who, err := s.identify(c)
	if err != nil {
		c.ReplyError(err)
		return
	}
	if err := s.Admission.Admit(who, c.Len(), trafficOf(c.API)); err != nil {
		c.HoldOff(min(admission.RetryAfter(err), MaxHoldOff))
		s.refuse(c, err)
		return
	}
	if s.Security.Trail.Enabled { // logins imply the audit trail
		s.serveChecked(c, r.serve, false)
	} else {
		r.serve(c)
	}
}

func trafficOf(api wire.API) admission.Traffic {
	switch api {
	case wire.APIProduce, wire.APISchedule:
		return admission.Writes
	case wire.APIFetch:
		return admission.Reads
	}
	return admission.Control
}

// serveChecked applies the request's access rule. current says that the
// metadata is known to be as new as the request.
func (s *Server) serveChecked(c *wire.Call, serve func(*wire.Call), current bool) {
	v := access.Request(s.caller(c), s.Node.Image(), c)
	c.FilterReply(v.Filter)
	switch {
	case v.Err != nil:
		c.ReplyError(v.Err)
	case v.UnknownTopic && !current:
		s.Node.Barrier(s.resumeCall(c, func() { s.serveChecked(c, serve, true) }))
	case v.Gone != nil:
		c.ReplyError(v.Gone)
	case v.Intent != nil:
		s.Security.Trail.RecordIntent(s.caller(c), *v.Intent, func(succeeded func(), err error) {
			c.FilterReply(func(wire.Message) { succeeded() })
			s.resumeCall(c, func() { serve(c) })(err)
		})
	default:
		serve(c)
	}
}

// resumeCall returns a callback that fails c with its error, or continues with next.
func (s *Server) resumeCall(c *wire.Call, next func()) func(error) {
	return func(err error) {
		if err != nil {
			s.refuse(c, err)
		} else if !s.Data.Work.Guard("a handler", next) {
			c.Fail()
		}
	}
}

// CountRequest counts another listener's request under its native counterpart.
func (s *Server) CountRequest(api wire.API) { s.routes[api].requests.Add(1) }

// Requests returns the number of requests so far, of all listeners.
func (s *Server) Requests() (n int64) {
	for _, r := range s.routes {
		n += r.requests.Load()
	}
	return n
}

// WriteMetrics writes the number and duration of requests.
func (s *Server) WriteMetrics(w *metrics.Writer) {
	apis := slices.Sorted(maps.Keys(s.routes))
	w.Family("teralog_requests_total", metrics.Counter, "Requests by API. A Kafka request counts under its native counterpart, if it has one.", "api")
	for _, api := range apis {
		if n := s.routes[api].requests.Load(); n > 0 {
			w.Sample(float64(n), api.String())
		}
	}
	w.Family("teralog_request_seconds", metrics.Histogram, "Time from reading a native or Kafka request to its response, sampled one in seven, plus the first produce request of a native connection and those for HTTP. Excludes a fetch's wait for records.", "api")
	for _, api := range apis {
		w.Histogram(s.conns.Times().Of(api), api.String())
	}
}
