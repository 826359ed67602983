package actions

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/listener/console"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/broker/internal/security/audit"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	// These run at once. Others wait before they read their bodies, so that the limits also bound memory.
	maxWrites  = 32 // appends and cancellations
	maxChanges = 16 // administration

	requestTimeout = 10 * time.Second // of one step, with its retries
	// A redrive may trim for 10 s more, and the HTTP server allows 30 s.
	actionTimeout = 15 * time.Second
)

var errStopping = wire.Errorf(wire.CodeShuttingDown, "this broker is stopping; use another")

// A result is the JSON object of a response.
type result map[string]any

// A plan is a checked request.
type plan struct {
	summary  string // the effect, as an imperative sentence
	warnings []string
	result   result // further keys, which apply may change
	// confirm is a body with just this effect, if that of the request depends on when it runs.
	confirm any
	apply   func() error
}

// fallShort reports why an action does less than was asked. An empty text reports nothing.
func (p *plan) fallShort(why string) {
	if why != "" {
		p.result["shortfall"] = why
		p.warnings = append(p.warnings, why)
	}
}

// expect returns an error if an action has done less than its dry run has shown.
func (p *plan) expect(done, expected int64, noun string) error {
	if done >= expected {
		return nil
	}
	return wire.Errorf(wire.CodeConflict, "Done for only %d of the %s in the preview. %s", done, counted(expected, noun), p.result["shortfall"])
}

// A request is one HTTP request in progress.
type request struct {
	*console.Query
	service *Service
	ctx     context.Context
	dryRun  bool
	client  *relayedClient
}

// A relayedClient is a client that acts as one caller. It connects on first use.
type relayedClient struct {
	*client.Client
	dialer *relay.Dialer
}

// An effectError is the failure of an action that has had an effect, or may have.
type effectError struct{ error }

func (e effectError) Unwrap() error { return e.error }

// attempt runs f, which uses c. It returns an effectError if f fails after a change.
func (c *relayedClient) attempt(f func() error) error {
	before := c.dialer.Changes()
	err := f()
	if err != nil && c.dialer.Changes() > before {
		return effectError{err}
	}
	return err
}

type action struct {
	name, path string
	params     []string
	plan       func(*request) (*plan, error)
}

var all = []action{
	{"append", "/api/records", []string{"topic", "partition", "delay", "at", "expected_offset"}, planAppend},
	{"create_topic", "/api/topics", nil, planCreate},
	{"alter_topic", "/api/topics/alter", nil, planAlter},
	{"alter_group", "/api/group/alter", nil, planAlterGroup},
	{"seek", "/api/group/seek", nil, planSeek},
	{"redrive", "/api/dead-letters/redrive", nil, func(r *request) (*plan, error) { return planRedrive(r, false) }},
	{"discard", "/api/dead-letters/discard", nil, func(r *request) (*plan, error) { return planRedrive(r, true) }},
	{"cancel_delay", "/api/delays/cancel", nil, planCancel},
}

// A Service is one broker's actions. It is safe for concurrent use.
type Service struct {
	relay relay.Relay
	trail *audit.Trail
	now   func() mem.Now

	ctx       context.Context // ends with Close
	cancel    context.CancelFunc
	producers producerPool

	writes, changes *console.Slots

	mu       sync.Mutex
	running  int
	draining bool
	drained  chan struct{} // closed once draining is set and nothing runs

	succeeded, failed []atomic.Int64 // parallel to all
}

// New returns a service that starts nothing before its first request.
func New(r relay.Relay, trail *audit.Trail, now func() mem.Now) *Service {
	s := &Service{relay: r, trail: trail, now: now, succeeded: make([]atomic.Int64, len(all)), failed: make([]atomic.Int64, len(all))}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.drained = make(chan struct{})
	s.writes, s.changes = console.NewSlots(maxWrites, "appends and cancellations"), console.NewSlots(maxChanges, "actions")
	return s
}

// Drain refuses new actions, gives the running ones some time to end, and then closes s.
// Call it at most once.
func (s *Service) Drain(grace time.Duration) {
	defer s.Close()
	s.mu.Lock()
	s.draining = true
	idle := s.running == 0
	s.mu.Unlock()
	if idle {
		return
	}
	select {
	case <-s.drained:
	case <-time.After(grace):
	}
}

// begin admits an action, which must then call end.
func (s *Service) begin() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.draining {
		return errStopping
	}
	s.running++
	return nil
}

func (s *Service) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running--; s.running == 0 && s.draining {
		close(s.drained)
	}
}

// Close interrupts the running actions.
func (s *Service) Close() {
	s.cancel()
	s.producers.close()
}

// Routes returns a route for each action.
func (s *Service) Routes() (routes []console.Route) {
	for i, a := range all {
		serve := func(q *console.Query) (any, error) {
			r := &request{Query: q, service: s, dryRun: q.Flag("dry_run")}
			response, err := s.serveInTurn(r, a)
			switch {
			case r.dryRun:
			case err == nil:
				s.succeeded[i].Add(1)
			default:
				s.failed[i].Add(1)
			}
			return response, err
		}
		routes = append(routes, console.Route{Path: a.path, Post: true, Params: append([]string{"dry_run"}, a.params...), Serve: serve})
	}
	return routes
}

// serveInTurn waits for a slot first. The action may run although its caller has gone away meanwhile.
func (s *Service) serveInTurn(r *request, a action) (result, error) {
	slots := s.changes
	if console.CarriesData(http.MethodPost, a.path) {
		slots = s.writes
	}
	if err := slots.Acquire(r.Context()); err != nil {
		return nil, failure(err, nil)
	}
	defer slots.Release()
	return s.serve(r, a)
}

func (s *Service) serve(r *request, a action) (_ result, err error) {
	if err := s.begin(); err != nil {
		return nil, failure(err, nil)
	}
	defer s.end()
	// Not the HTTP request's context: a closed tab should not leave an action half done.
	ctx, cancel := context.WithTimeout(s.ctx, actionTimeout)
	defer cancel()
	if r.client, err = s.newClient(r.Caller); err != nil {
		return nil, err
	}
	defer r.client.Close()
	r.ctx = ctx
	p, err := a.plan(r)
	if err = cmp.Or(r.Err(), err); err != nil {
		return nil, failure(err, nil)
	}
	if !r.dryRun {
		if err := r.client.attempt(p.apply); err != nil {
			return nil, failure(err, p.result)
		}
	} else if p.confirm != nil {
		p.result["confirm"] = p.confirm
	}
	maps.Copy(p.result, result{"dry_run": r.dryRun, "summary": p.summary, "warnings": append([]string{}, p.warnings...)})
	return p.result, nil
}

func (s *Service) newClient(who *admission.Caller) (*relayedClient, error) {
	dialer := s.relay.Dialer(who)
	c, err := client.New(client.Options{Servers: []string{relay.Addr(s.relay.Node.ID())}, Dialer: dialer, Name: "http", RequestTimeout: requestTimeout})
	return &relayedClient{c, dialer}, err
}

// failure gives an error a code, and says what a failed apply has done. progress is
// nil if nothing was attempted.
func failure(err error, progress result) error {
	details := result{}
	maps.Copy(details, progress)
	code := wire.CodeOf(err)
	interrupted := errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) || errors.Is(err, client.ErrTimeout)
	if conflict, ok := errors.AsType[*client.ConflictError](err); ok {
		details["end"] = conflict.End
	}
	// Only the producer knows of each attempt whether it had an effect.
	delivery, known := errors.AsType[*client.DeliveryError](err)
	doubt := interrupted || !code.Definite() || errors.Is(err, client.ErrIndefinite) || errors.Is(err, client.ErrUnanswered)
	if known {
		doubt = delivery.Indefinite
	}
	_, effect := errors.AsType[effectError](err)
	details["indefinite"] = progress != nil && (doubt || effect)
	if interrupted && code == wire.CodeInternal {
		err = wire.Errorf(wire.CodeTimeout, "%v", err)
	}
	return &console.DetailedError{Err: err, Details: details}
}

// WriteMetrics counts the actions.
func (s *Service) WriteMetrics(w *metrics.Writer) {
	w.Family("teralog_http_actions_total", metrics.Counter, "Appends and other actions over HTTP, without dry runs.", "action", "outcome")
	for i, a := range all {
		w.Sample(float64(s.succeeded[i].Load()), a.name, "ok")
		w.Sample(float64(s.failed[i].Load()), a.name, "failed")
	}
}
