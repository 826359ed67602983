package console

import (
	"context"
	"io"
	"net/http"
	"net/http/pprof"
	"slices"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/broker/internal/security/auth"
	"github.com/teralog/teralog/broker/internal/security/ownership"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// A Broker is the console's read-only view of a broker.
type Broker struct {
	Node     wire.NodeID
	Records  string // the http-records setting
	Actions  string // the http-actions setting
	Logins   bool   // callers must log in
	Profiles bool   // serve /debug/pprof/

	Ops    ops.Gate
	Relay  relay.Relay
	Events http.Handler

	Image     func() *coord.Image
	Owners    func(*coord.Image) *ownership.Index
	Now       func() mem.Now
	Readiness func() health.Readiness
	LogIn     func(*http.Request) (*admission.Caller, error)
	SignOn    *auth.Logins // nil unless browsers can log in at the identity provider

	Registry *schemaregistry.Registry // nil: records are shown as they are stored

	Features []Route

	searches, lookups, decodings *Slots // from Attach
	fetches                      atomic.Int32
	ages                         letterAges
	leaks                        leakProfile
}

// askTimeout is below the time for which the page waits.
const askTimeout = 8 * time.Second

// ask sends a native request as the caller, to whom its access rule applies. It waits even
// if the caller has gone, because the request cannot be recalled, and only the limits on
// HTTP requests bound those between brokers.
func (b *Broker) ask(q *Query, node wire.NodeID, req, resp wire.Message) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(q.Context()), askTimeout)
	defer cancel()
	return b.Relay.Call(ctx, q.Caller, node, req, resp)
}

// Routes returns every route that needs a broker.
func (b *Broker) Routes() []Route {
	routes := []Route{
		handlerRoute("/events", b.Events.ServeHTTP),
		{Path: "/recovery", Serve: func(q *Query) (any, error) { return q.ops.Recovery() }},
		TextRoute("/leaks", "text/plain; charset=utf-8", b.writeLeaks),
		{Path: "/api/overview", Serve: b.overview},
		{Path: "/api/session", Serve: func(q *Query) (any, error) { return b.session(q), nil }},
		{Path: "/api/health", Serve: b.health},
		{Path: "/api/brokers", Serve: b.listBrokers},
		{Path: "/api/fetch", Params: []string{"topic", "partition", "offset", "time", "limit", "wait", "isolation", "filter"}, Serve: b.fetch},
		{Path: "/api/topics", Params: []string{"find", "fold", "sort", "order", "skip", "limit"}, Serve: b.listTopics},
		{Path: "/api/partitions", Params: []string{"topic", "find", "sort", "order", "skip", "limit"}, Serve: b.listPartitions},
		{Path: "/api/records", Params: []string{"topic", "partition", "offset", "before", "time", "letter", "limit", "key", "value", "header", "filter", "resume", "isolation"},
			Serve: b.searchRecords},
		{Path: "/api/value", Params: []string{"topic", "partition", "offset", "letter", "part", "header", "form"}, Write: b.download},
	}
	if b.Profiles {
		routes = append(routes, handlerRoute("/debug/pprof/", pprof.Index),
			handlerRoute("/debug/pprof/profile", pprof.Profile), handlerRoute("/debug/pprof/trace", pprof.Trace))
	}
	return append(routes, b.featureRoutes()...)
}

func (b *Broker) featureRoutes() []Route {
	return slices.Concat(b.lookupRoutes(), b.groupRoutes(), []Route{
		{Path: "/api/delays", Params: []string{"topic", "key", "encoding", "after"}, Page: "delays", Serve: b.listDelays},
		{Path: "/api/transactions", Params: []string{"find", "skip"}, Page: "transactions", Serve: b.listTxns},
		{Path: "/api/clients", Params: []string{"find", "skip"}, Page: "clients", Serve: b.listClients},
		{Path: "/api/mirrors", Page: "mirrors", Serve: b.listMirrors},
		{Path: "/api/cluster", Params: []string{"find", "skip"}, Page: "cluster", Serve: b.showCluster},
		{Path: "/api/events", Params: []string{"find", "skip"}, Page: "events", Serve: b.listEvents},
	}, b.Features, []Route{
		{Path: "/api/backup-jobs", Page: "backups", Serve: b.listBackupJobs},
		{Path: "/api/backups", Serve: b.listBackups},
		{Path: "/api/access", Params: []string{"find", "skip"}, Page: "access", Serve: b.listAccess},
		{Path: "/api/audit", Params: []string{"find", "before", "limit"}, Page: "audit", Serve: b.listAudit},
	})
}

func handlerRoute(path string, h http.HandlerFunc) Route {
	return Route{Path: path, Write: func(w http.ResponseWriter, q *Query) error {
		h(w, q.request)
		return nil
	}}
}

// TextRoute returns a route whose body comes from write.
func TextRoute(path, contentType string, write func(io.Writer) error) Route {
	return handlerRoute(path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", contentType)
		write(w) // fails only if the client has gone
	})
}

// topic returns the topic that the query names, if the caller has the route's right on it.
func (b *Broker) topic(q *Query) (*coord.Topic, error) {
	name := q.Text("topic")
	if name == "" {
		q.fail("topic is required")
	}
	if q.err != nil {
		return nil, q.err
	}
	if err := q.Authorize(wire.ResourceTopic, name); err != nil {
		return nil, err
	}
	if t := b.Image().Topic(name); t != nil {
		return t, nil
	}
	return nil, wire.Errorf(wire.CodeUnknownTopic, "there is no topic %q", name)
}
