package schemaregistry

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/internal/text/units"
)

// Limits on one fetch.
const (
	requestTimeout  = 10 * time.Second
	fetchTimeout    = time.Minute
	maxRequests     = 8         // at once
	smallFetchBytes = 256 << 10 // only one fetch at a time may receive more
	maxFetchBytes   = 8 << 20   // of all responses
	maxRefusalBytes = 4 << 10
)

var errTooLarge = fmt.Errorf("with its references it exceeds the limit of %s", units.FormatSize(maxFetchBytes))

// A fetch is the requests for one schema and its references, or for one key subject. Its methods
// may be called concurrently.
type fetch struct {
	registry *Registry
	ctx      context.Context
	password string
	client   *http.Client
	bytes    atomic.Int64  // received so far
	isLarge  chan struct{} // closed once the fetch holds registry.large
}

// fetch loads the content of an entry. It reads the files each time, so a renewed certificate or
// password needs no restart.
func (r *Registry) fetch(key entryKey) (content, error) {
	login, err := r.Settings.load(r.ReadFile)
	if err != nil {
		return content{}, failure{err}
	}
	ctx, cancel := context.WithTimeout(r.ctx, fetchTimeout)
	defer cancel()
	// Neither a proxy nor a redirect may lead to another address.
	f := &fetch{registry: r, ctx: ctx, password: login.password, isLarge: make(chan struct{}), client: &http.Client{
		Transport:     &http.Transport{DialContext: r.Dialer.DialContext, TLSClientConfig: login.tls, MaxIdleConnsPerHost: maxRequests},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Timeout:       requestTimeout,
	}}
	defer f.close()
	if key.id == 0 {
		keys, err := f.keySubject(key.name())
		return content{keys: keys}, err
	}
	schema, err := f.schema(key.name(), key.id)
	if err != nil {
		return content{}, fmt.Errorf("schema %d: %w", key.id, err)
	}
	return content{schema: schema}, nil
}

func (f *fetch) close() {
	f.client.CloseIdleConnections()
	select {
	case <-f.isLarge:
		<-f.registry.large
	default:
	}
}

// get decodes the JSON at a path into v. It repeats a request that has failed for a passing reason.
func (f *fetch) get(path string, v any) error {
	deadline, _ := f.ctx.Deadline()
	for attempt := 1; ; attempt++ {
		retryAfter, err := f.request(path, v)
		pause := max(firstPause<<(attempt-1), retryAfter)
		if attempt >= attempts(err) || pause >= time.Until(deadline) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-f.ctx.Done():
			return err
		}
	}
}

func (f *fetch) request(path string, v any) (retryAfter time.Duration, _ error) {
	settings := &f.registry.Settings
	req, err := http.NewRequestWithContext(f.ctx, http.MethodGet, strings.TrimRight(settings.URL, "/")+path, nil)
	if err != nil {
		return 0, failure{err}
	}
	req.Header.Set("Accept", "application/vnd.schemaregistry.v1+json, application/json")
	if settings.User != "" {
		req.SetBasicAuth(settings.User, f.password)
	}
	resp, err := f.client.Do(req)
	if err != nil {
		return 0, failure{cmp.Or(errors.Unwrap(err), err)} // without the URL, so that all schemas give one reason
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return parseRetryAfter(resp.Header.Get("Retry-After")), refusal(resp)
	}
	body, err := io.ReadAll(meteredReader{resp.Body, f})
	switch {
	case err == errTooLarge:
		return 0, err
	case err != nil:
		f.bytes.Add(-int64(len(body)))
		return 0, failure{err}
	case json.Unmarshal(body, v) != nil:
		return 0, failure{errNoRegistry}
	}
	return 0, nil
}

// A meteredReader applies a fetch's limits on bytes to a response.
type meteredReader struct {
	body  io.Reader
	fetch *fetch
}

func (m meteredReader) Read(p []byte) (int, error) {
	f := m.fetch
	n, err := m.body.Read(p)
	switch total := f.bytes.Add(int64(n)); {
	case total > maxFetchBytes:
		return n, errTooLarge
	case total > smallFetchBytes:
		select {
		case f.registry.large <- struct{}{}:
			close(f.isLarge)
		case <-f.isLarge:
		case <-f.ctx.Done():
			return n, f.ctx.Err()
		}
	}
	return n, err
}

// concurrently returns the results of get for all inputs, in their order. It starts no call after an error.
func concurrently[In, Out any](inputs []In, get func(In) (Out, error)) ([]Out, error) {
	results, errs := make([]Out, len(inputs)), make([]error, len(inputs))
	var next atomic.Int64
	var workers sync.WaitGroup
	end := int64(len(inputs))
	for range min(maxRequests, end) {
		workers.Go(func() {
			for i := next.Add(1) - 1; i < end; i = next.Add(1) - 1 {
				results[i], errs[i] = get(inputs[i])
				if errs[i] != nil {
					next.Store(end)
				}
			}
		})
	}
	workers.Wait()
	return results, cmp.Or(errs...)
}
