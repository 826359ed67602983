package oidc

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/health"
	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/auth/oauth"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// KeyTable holds the last key set of each issuer.
const KeyTable = "oidc.keys"

const (
	refreshEvery = time.Minute // so long a withdrawn key may still log in
	retryEvery   = 10 * time.Second
	minFetchGap  = 2 * time.Second
	maxWaiting   = 1024 // tokens, for a worker and for a fetch
)

// Config connects a Provider to its broker.
type Config struct {
	Rules
	HTTP    *http.Client
	Console Console
	// Bearer, unless nil, returns the token with which to read the documents on the issuer's host.
	Bearer func() (string, error)
	// Services, unless nil, verifies the access tokens of a second issuer.
	Services *Provider

	Work   *work.Set
	Now    func() mem.Now
	Log    *slog.Logger
	Image  func() *coord.Image
	Submit func(coord.Command, func(coord.Result, error))
}

// A Provider is one broker's view of the identity provider. It is safe for concurrent use.
type Provider struct {
	Config
	verifying *work.Stack
	fetcher   *work.Task
	ctx       context.Context // ends with Close
	cancel    context.CancelFunc

	fetched, failed atomic.Int64

	mu        sync.Mutex
	keys      keySet
	version   int64 // of the entry in KeyTable that was last adopted
	endpoints endpoints
	waiting   []waiter
	earliest  time.Duration // for the next fetch
	failure   error         // of the last fetch
}

// endpoints are the part of a discovery document that is used.
type endpoints struct {
	Issuer        string `json:"issuer"`
	Keys          string `json:"jwks_uri"`
	Authorization string `json:"authorization_endpoint"`
	Token         string `json:"token_endpoint"`
}

// A waiter is a token with valid claims that no known key has signed.
type waiter struct {
	token *token
	done  func(error)
}

// New returns a provider with the stored keys, and starts to fetch newer ones.
func New(c Config) *Provider {
	p := &Provider{Config: c, verifying: c.Work.NewStack("a token", maxWaiting)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.fetcher = c.Work.NewDetachedQueue("the identity provider's keys", 1, 0).NewTask(p.refresh)
	p.Changed(c.Image())
	p.fetcher.Wake()
	return p
}

// Close aborts the requests to the provider.
func (p *Provider) Close() { p.cancel() }

// Changed adopts the keys that a broker has stored.
func (p *Provider) Changed(image *coord.Image) {
	item, _ := image.Get(KeyTable, p.Issuer)
	p.mu.Lock()
	defer p.mu.Unlock()
	if item.Version == p.version {
		return
	}
	p.version = item.Version
	if keys, err := parseKeySet(item.Value); err == nil {
		p.keys = keys
	}
}

func busy(format string, args ...any) error {
	return &wire.Error{Code: wire.CodeBusy, Message: fmt.Sprintf(format, args...), RetryAfter: minFetchGap}
}

var (
	errCrowded     = busy("too many logins are in progress")
	errUnreachable = busy("the token's key is unknown, and the identity provider does not respond")
)

// Verify checks an access token, and calls done once on any goroutine. The error is
// UNAUTHENTICATED if the token is invalid, and BUSY if that cannot be told now. With an
// error, Login.User is only claimed. Nothing is checked if abandoned returns true when
// the token's turn has come.
func (p *Provider) Verify(text string, abandoned func() bool, done func(Login, error)) {
	p.verify(text, p.Rules, abandoned, func(_ object, l Login, err error) { done(l, err) })
}

func (p *Provider) verify(text string, rules Rules, abandoned func() bool, done func(object, Login, error)) {
	check := func() {
		if abandoned() {
			done(nil, Login{}, errCrowded)
			return
		}
		t, err := parseToken(text)
		if err != nil {
			done(nil, Login{}, err)
			return
		}
		issuer := p
		if p.Services != nil && !rules.idToken && t.claims.text("iss") == p.Services.Issuer {
			issuer, rules = p.Services, p.Services.Rules
		}
		login, err := rules.check(t.claims, p.Now().Wall)
		finish := func(err error) { done(t.claims, login, err) }
		switch keys := issuer.currentKeys(); {
		case err != nil || keys.signed(t):
			finish(err)
		case keys.has(t.keyID):
			finish(errSignature)
		case !issuer.await(waiter{t, finish}):
			finish(errCrowded)
		}
	}
	if !p.verifying.Submit(check, func() { done(nil, Login{}, errNotJWT) }) {
		done(nil, Login{}, errCrowded)
	}
}

func (p *Provider) currentKeys() keySet {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.keys
}

// await holds a token until the next fetch. Refusing it in the pause between two fetches
// would let a flood of forged tokens lock out those with a new key.
func (p *Provider) await(w waiter) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.waiting) >= maxWaiting {
		return false
	}
	p.waiting = append(p.waiting, w)
	p.fetcher.WakeAt(p.earliest)
	return true
}

// refresh fetches the keys, if that is allowed yet, and settles the tokens that wait.
func (p *Provider) refresh() {
	p.mu.Lock()
	if p.Now().Mono < p.earliest {
		p.fetcher.WakeAt(p.earliest)
		p.mu.Unlock()
		return
	}
	early := len(p.waiting) // later ones may have a key that is newer than the response
	p.earliest = p.Now().Mono + minFetchGap
	p.mu.Unlock()

	stored, _ := p.Image().Get(KeyTable, p.Issuer)
	found, keys, err := p.fetch()
	if p.ctx.Err() != nil {
		return
	}
	if err == nil {
		p.store(keys, stored)
	}
	for i, w := range p.record(found, keys, err) {
		switch {
		case p.currentKeys().signed(w.token):
			w.done(nil)
		case err != nil:
			w.done(errUnreachable)
		case i < early:
			w.done(errSignature)
		case !p.await(w):
			w.done(errCrowded)
		}
	}
}

// record keeps the outcome of a fetch, schedules the next, and takes the waiters.
func (p *Provider) record(found endpoints, keys keySet, err error) (waiting []waiter) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pause := refreshEvery
	if err == nil {
		p.endpoints, p.keys = found, keys
		p.fetched.Add(1)
	} else {
		pause = retryEvery
		p.failed.Add(1)
	}
	if err != nil && p.failure == nil {
		p.Log.Warn("cannot fetch the identity provider's keys", "issuer", p.Issuer, "err", err)
	}
	p.failure, waiting, p.waiting = err, p.waiting, nil
	p.fetcher.WakeAt(p.Now().Mono + pause)
	return waiting
}

func (p *Provider) discoveryURL() string {
	return strings.TrimSuffix(p.Issuer, "/") + "/.well-known/openid-configuration"
}

// origin returns the scheme, host and port of a URL, in a form that can be compared.
func origin(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return strings.TrimSuffix(u.Scheme+"://"+strings.ToLower(u.Host), ":443")
}

// keysURL returns where to read the keys that discovery has named. A Kubernetes API server
// names its node's address, which would get no token, and has the same keys under the issuer's.
func (p *Provider) keysURL(named string) string {
	const kubernetesKeys = "/openid/v1/jwks"
	if p.Bearer != nil && origin(named) != origin(p.Issuer) && strings.HasSuffix(named, kubernetesKeys) {
		return strings.TrimSuffix(p.Issuer, "/") + kubernetesKeys
	}
	return named
}

func (p *Provider) get(address string) (_ []byte, err error) {
	token := ""
	if p.Bearer != nil && origin(address) == origin(p.Issuer) {
		if token, err = p.Bearer(); err != nil {
			return nil, err
		}
	}
	return oauth.Get(p.ctx, p.HTTP, address, token)
}

func (p *Provider) fetch() (found endpoints, keys keySet, err error) {
	text, err := p.get(p.discoveryURL())
	if err == nil {
		found, err = parseDiscovery(text, p.Issuer)
	}
	if err == nil {
		text, err = p.get(p.keysURL(found.Keys))
	}
	if err == nil {
		keys, err = parseKeySet(text)
	}
	return found, keys, err
}

// parseDiscovery lets only an issuer on plain loopback name URLs without TLS.
func parseDiscovery(text []byte, issuer string) (e endpoints, _ error) {
	if err := json.Unmarshal(text, &e); err != nil {
		return e, fmt.Errorf("the discovery document is malformed: %w", err)
	}
	if e.Issuer != issuer {
		return e, fmt.Errorf("the provider calls itself %.200q; oidc-issuer must be exactly that", e.Issuer)
	}
	usable := func(address string) bool {
		return oauth.CheckURL(address) == nil && (strings.HasPrefix(address, "https:") || strings.HasPrefix(issuer, "http:"))
	}
	if !usable(e.Keys) {
		return e, fmt.Errorf("the discovery document names %.200q, which is not an https URL", e.Keys)
	}
	// A provider for services alone may lack these, or have a URN in their place.
	if !usable(e.Authorization) || !usable(e.Token) {
		e.Authorization, e.Token = "", ""
	}
	return e, nil
}

// store replaces the entry that was current when the fetch began, so that a slow fetch
// cannot undo a newer one. After a failure the next fetch tries again.
func (p *Provider) store(keys keySet, old coord.Item) {
	value := keys.encode()
	if bytes.Equal(value, old.Value) {
		return
	}
	op := coord.Op{Table: KeyTable, Key: p.Issuer, Value: value, Expect: cmp.Or(old.Version, coord.Absent)}
	p.Submit(coord.Put{Ops: []coord.Op{op}}, func(_ coord.Result, err error) {
		if err == nil {
			p.Log.Info("the identity provider's keys have changed", "keys", len(keys.Keys))
		}
	})
}

// Probe reports a provider that fails.
func (p *Provider) Probe(r *health.Report) {
	p.mu.Lock()
	failure, keys := p.failure, len(p.keys.Keys)
	p.mu.Unlock()
	command := "curl " + health.Quote(p.discoveryURL())
	switch {
	case failure != nil && keys == 0:
		r.Problem("oidc_unavailable", fmt.Sprintf("no token of %s can log in, since its keys are unknown: %v", p.Issuer, failure), command)
	case failure != nil:
		r.Warning("oidc_unavailable", fmt.Sprintf("the identity provider fails, so only tokens with its %d known keys log in: %v", keys, failure), command)
	}
}

// WriteMetrics writes the number of fetches. p may be nil.
func (p *Provider) WriteMetrics(w *metrics.Writer) {
	var fetched, failed int64
	for ; p != nil; p = p.Services {
		fetched += p.fetched.Load()
		failed += p.failed.Load()
	}
	w.Family("teralog_oidc_key_fetches_total", metrics.Counter, "Fetches of the identity provider's keys by outcome.", "outcome")
	w.Sample(float64(fetched), "ok")
	w.Sample(float64(failed), "failed")
}
