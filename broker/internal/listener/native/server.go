package native

import (
	"crypto/tls"
	"maps"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// MaxHoldOff bounds how long a connection over its quota is left unread.
const MaxHoldOff = 100 * time.Millisecond

// Config connects a Server to its broker.
type Config struct {
	*ops.Services
	Admission *admission.Controller
	Logins    *auth.Logins
}

// A route is one API of the client listeners.
type route struct {
	serve    func(*Server, *rpc.Call)
	requests mem.Counter
}

// A Server is a broker's native listener. It is safe for concurrent use.
type Server struct {
	Config

	conns      *rpc.Server
	routes     map[wire.API]*route // fixed after NewServer
	socketless session             // shared by calls without a connection
	digests    digestCache
	errors     metrics.Errors

	refusesRelayed atomic.Bool
}

// NewServer installs a server as the handler of conns, which must not be serving yet.
func NewServer(c Config, conns *rpc.Server) *Server {
	s := &Server{Config: c, conns: conns, routes: map[wire.API]*route{}}
	s.socketless.caller.Store(newEmbeddedCaller())
	s.socketless.produced.Store(true) // such calls are never timed
	for _, op := range ops.Table {
		if api, ok := op.API(); ok {
			s.routes[api] = &route{serve: (*Server).serveOperation}
		}
	}
	for api, serve := range connectionHandlers {
		s.routes[api].serve = serve
	}
	conns.Handler, conns.Greet, conns.Refused = s, s.greet, c.Admission.CountRefusal
	conns.Session, conns.Closed, conns.Failed = newSession, closeSession, s.countError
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
func (s *Server) ServeCall(c *rpc.Call) {
	r := s.routes[c.API]
	if r == nil {
		c.ReplyError(wire.Errorf(wire.CodeUnsupported, "%v is not served here", c.API))
		return
	}
	r.requests.Add(1)
	if c.API == wire.APIAuthenticate {
		r.serve(s, c)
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
	r.serve(s, c)
}

func trafficOf(api wire.API) admission.Traffic {
	switch api {
	case wire.APIProduce, wire.APISchedule:
		return admission.Writes
	case wire.APIFetch, wire.APIQueueFetch:
		return admission.Reads
	}
	return admission.Control
}

// CountRequest counts another listener's request under its native counterpart.
func (s *Server) CountRequest(api wire.API) { s.routes[api].requests.Add(1) }

// countError counts a response's code, or a partition's, unless it is OK.
func (s *Server) countError(api wire.API, code wire.Code) {
	switch {
	case code == wire.CodeOK:
	case api.Known():
		s.errors.Add(api.String(), code.Error())
	default: // the client chooses the number
		s.errors.Add("unknown", code.Error())
	}
}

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
	s.errors.Write(w, "teralog_errors_total", "Error responses to native clients, and the failed batches and partitions in their writes and fetches.")
	w.Family("teralog_request_seconds", metrics.Histogram, "Time from reading a native or Kafka request to its response, sampled one in seven, plus the first produce request of a native connection and those for HTTP. Excludes a fetch's wait for records.", "api")
	for _, api := range apis {
		w.Histogram(s.conns.Times().Of(api), api.String())
	}
}
