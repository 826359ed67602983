package trace

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxQueued      = 4096
	maxBatch       = 512
	exportInterval = 250 * time.Millisecond
	exportTimeout  = 10 * time.Second // a resolver may take 5 s to turn to its second name server
	firstBackoff   = time.Second
	maxAttempts    = 6
	stopTimeout    = 200 * time.Millisecond
)

// Config describes an Exporter.
type Config struct {
	Endpoint string      // from ParseEndpoint
	Headers  http.Header // from ParseHeaders
	Rate     float64     // share of requests to trace
	Node     wire.NodeID
	Now      func() mem.Now
	Log      *slog.Logger
}

// An Exporter sends spans to a collector. The nil Exporter samples nothing.
type Exporter struct {
	Config
	queue                       chan *Span
	exported, rejected, dropped atomic.Int64

	// These belong to Run.
	client                 *http.Client
	batch                  *batch // being sent, or awaiting a retry
	notBefore, nextWarning time.Time
}

// A batch is the content of one export request.
type batch struct {
	spans    []object
	traces   int64
	attempts int // that have failed
}

// ParseEndpoint completes a collector's address to the URL for traces.
func ParseEndpoint(s string) (string, error) {
	if s == "" {
		return "", nil
	}
	if !strings.Contains(s, "://") {
		s = "http://" + s
	}
	u, err := url.Parse(s)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil {
		return "", errors.New("expected an OTLP/HTTP URL without credentials, such as http://127.0.0.1:4318")
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/v1/traces"
	}
	return u.String(), nil
}

// NewExporter returns nil if c has no endpoint.
func NewExporter(c Config) *Exporter {
	if c.Endpoint == "" {
		return nil
	}
	client := &http.Client{Transport: &http.Transport{}, Timeout: exportTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }} // the headers are for one host
	return &Exporter{Config: c, client: client, queue: make(chan *Span, maxQueued)}
}

// Sample decides whether to trace a request.
func (e *Exporter) Sample() bool { return e != nil && rand.Float64() < e.Rate }

// Export queues s, or drops it. It never blocks.
func (e *Exporter) Export(s *Span) {
	select {
	case e.queue <- s:
	default:
		e.dropped.Add(1)
	}
}

// Run sends the queued spans until ctx ends.
func (e *Exporter) Run(ctx context.Context) {
	if e == nil {
		return
	}
	defer e.client.CloseIdleConnections()
	for {
		select {
		case <-time.After(max(exportInterval, time.Until(e.notBefore))):
			e.sendQueued(ctx)
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.Background(), stopTimeout)
			e.sendQueued(last)
			cancel()
			return
		}
	}
}

// sendQueued sends until the queue is nearly empty or the collector needs a pause.
func (e *Exporter) sendQueued(ctx context.Context) {
	for more := e.batch != nil || len(e.queue) > 0; more && !time.Now().Before(e.notBefore); more = len(e.queue) >= maxBatch {
		if e.batch == nil {
			e.batch = &batch{traces: int64(min(len(e.queue), maxBatch))}
			epoch := time.Now().Add(-e.Now().Mono)
			for range e.batch.traces {
				e.batch.spans = (<-e.queue).appendOTLP(e.batch.spans, epoch)
			}
		}
		r := e.post(ctx, e.batch.spans)
		if r.err != nil && ctx.Err() != nil {
			return
		}
		e.settle(r, time.Now())
	}
}

// settle counts the current batch, or keeps it for a retry.
func (e *Exporter) settle(r result, now time.Time) {
	b := e.batch
	if r.err != nil && !now.Before(e.nextWarning) {
		e.Log.Warn("problem exporting traces", "err", r.err)
		e.nextWarning = now.Add(time.Minute)
	}
	if r.retry {
		backoff := firstBackoff << b.attempts
		e.notBefore = now.Add(max(r.retryAfter, backoff/2+rand.N(backoff/2)))
		if b.attempts++; b.attempts < maxAttempts {
			return
		}
	}
	e.batch = nil
	if !r.delivered {
		e.dropped.Add(b.traces)
		return
	}
	// The collector does not say which spans it rejected, so traces count in proportion.
	spans := int64(len(b.spans))
	rejected := (min(r.rejected, spans)*b.traces + spans - 1) / spans
	e.rejected.Add(rejected)
	e.exported.Add(b.traces - rejected)
}

// WriteMetrics writes the exporter's counters.
func (e *Exporter) WriteMetrics(w *metrics.Writer) {
	w.Family("teralog_traces_total", metrics.Counter, "Sampled requests by the fate of their spans: exported, rejected by the collector, or dropped.", "outcome")
	if e != nil {
		w.Sample(float64(e.exported.Load()), "exported")
		w.Sample(float64(e.rejected.Load()), "rejected")
		w.Sample(float64(e.dropped.Load()), "dropped")
	}
}
