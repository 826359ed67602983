package console

import (
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/security/auth"
)

// A Server answers HTTP requests. Until Attach, it serves only the health
// endpoints and the static files.
type Server struct {
	// MaxFiles is the process's limit of descriptors; 0: none. Set it before Start.
	MaxFiles int

	log    *slog.Logger
	broker atomic.Pointer[Broker]
	mux    *http.ServeMux
}

// NewServer returns a server without a broker.
func NewServer(log *slog.Logger) *Server {
	s := &Server{log: log, mux: http.NewServeMux()}
	s.mux.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "ok\n") })
	s.mux.HandleFunc("/readyz", s.serveReadiness)
	s.mux.HandleFunc("/{$}", s.serveIndex)
	s.mux.HandleFunc("/console/{file}", serveStatic)
	s.mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		if s.broker.Load() != nil {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Retry-After", "1")
		http.Error(w, health.Starting, http.StatusServiceUnavailable)
	})
	return s
}

// Attach starts serving the routes of b. Call it once.
func (s *Server) Attach(b *Broker) {
	b.searches = NewSlots(maxSearches, "record searches")
	b.lookups = NewSlots(maxLookups, "look-ups")
	b.decodings = NewSlots(maxDecodings, "fetches")
	for _, route := range b.Routes() {
		s.mux.HandleFunc(route.Pattern(), func(w http.ResponseWriter, r *http.Request) {
			if err := b.serve(route, w, r); err != nil {
				refuse(w, r, err)
			}
		})
	}
	s.attachSignOn(b)
	s.broker.Store(b)
}

func (b *Broker) serve(route Route, w http.ResponseWriter, r *http.Request) (err error) {
	if route.Post {
		if err := b.checkAction(r); err != nil {
			return err
		}
	}
	q := parseQuery(r, route)
	if q.Caller, q.Op, err = b.authorize(r, route.Pattern()); err != nil {
		return err
	}
	r, cancel := b.untilExpiry(r, q.Caller)
	defer cancel()
	q.request, q.decoder = r, b.Registry.Decoder(r.Context(), decodeBudget)
	q.ShowsRecords = b.recordsHidden(r) == ""
	q.ops = b.Ops.Begin(r.Context(), q.Caller, q.Op)
	if err := q.ops.CheckLevel(); err != nil {
		return err
	}
	return route.respond(w, q)
}

// authorize identifies the caller of a route, and returns its operation as ops.ForRoute does.
func (b *Broker) authorize(r *http.Request, pattern string) (*admission.Caller, *ops.Operation, error) {
	who, err := b.LogIn(r)
	if err != nil {
		return nil, nil, err
	}
	op, err := ops.ForRoute(who, pattern)
	return who, op, err
}

// methods returns the methods that the path of r takes.
func (s *Server) methods(r *http.Request) []string {
	match := func(method string) string {
		_, pattern := s.mux.Handler(&http.Request{Method: method, Host: r.Host, URL: r.URL})
		return pattern
	}
	switch get, post := match("GET"), match("POST"); {
	case get == "/" && s.broker.Load() == nil: // any route may yet appear
	case get == post:
		return []string{"GET", "HEAD"}
	case get == "/":
		return []string{"POST"}
	}
	return []string{"GET", "HEAD", "POST"}
}

// serveIndex makes a browser ask for the login before the page loads.
func (s *Server) serveIndex(w http.ResponseWriter, r *http.Request) {
	if b := s.broker.Load(); b != nil {
		if _, _, err := b.authorize(r, "/api/session"); err != nil {
			b.refuseIndex(w, r, err)
			return
		}
	}
	serveStatic(w, r)
}

func (s *Server) serveReadiness(w http.ResponseWriter, r *http.Request) {
	state, status := health.Readiness{Reasons: []string{health.Starting}}, http.StatusServiceUnavailable
	if b := s.broker.Load(); b != nil {
		state = b.Readiness()
		if _, _, err := b.authorize(r, "/api/overview"); err != nil {
			state.Reasons = []string{} // probes need no login, but the reasons name files
		}
	}
	if state.Ready {
		status = http.StatusOK
	}
	writeJSON(w, status, state)
}

// ServeHTTP accepts a body only for actions. On a plaintext loopback
// connection the Host must be an IP address or localhost, which defeats DNS rebinding.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	setSecurityHeaders(h)
	reject := func(why string, status int) {
		h.Set("Connection", "close") // so that the body is never read
		http.Error(w, why, status)
	}
	switch methods := s.methods(r); {
	case !slices.Contains(methods, r.Method):
		h.Set("Allow", strings.Join(methods, ", "))
		reject("this path takes only "+h.Get("Allow"), http.StatusMethodNotAllowed)
	case r.ContentLength != 0 && r.Method != http.MethodPost:
		reject("requests must not have a body", http.StatusRequestEntityTooLarge)
	case r.TLS == nil && viaLoopback(r) && !isLiteralHost(r.Host):
		reject("use an IP address or localhost to reach a loopback listener", http.StatusMisdirectedRequest)
	default:
		gated := &gatedWriter{ResponseWriter: w}
		s.mux.ServeHTTP(gated, auth.WithGate(r, &gated.gate))
	}
}

func setSecurityHeaders(h http.Header) {
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
}

func viaLoopback(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && local.IP.IsLoopback()
}

// isLiteralHost reports whether a Host header is independent of DNS.
func isLiteralHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	_, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil || host == "localhost"
}
