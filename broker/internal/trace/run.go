package trace

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/metrics"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

const (
	maxQueued      = 4096
	maxBatch       = 512
	exportInterval = 250 * time.Millisecond
	exportTimeout  = 5 * time.Second
	stopTimeout    = 200 * time.Millisecond
)

// Config describes an Exporter.
type Config struct {
	Endpoint string  // from ParseEndpoint
	Rate     float64 // share of requests to trace
	Node     wire.NodeID
	Now      func() mem.Now
	Log      *slog.Logger
}

// An Exporter sends spans to a collector. The nil Exporter samples nothing.
type Exporter struct {
	Config
	queue             chan *Span
	exported, dropped atomic.Int64
	failing           bool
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
	return &Exporter{Config: c, queue: make(chan *Span, maxQueued)}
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
	client := &http.Client{Transport: &http.Transport{}, Timeout: exportTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections()
	for {
		select {
		case <-time.After(exportInterval):
			e.sendQueued(ctx, client)
		case <-ctx.Done():
			last, cancel := context.WithTimeout(context.Background(), stopTimeout)
			e.sendQueued(last, client)
			cancel()
			return
		}
	}
}

func (e *Exporter) sendQueued(ctx context.Context, client *http.Client) {
	for left := len(e.queue); left > 0; left -= maxBatch {
		var spans []object
		n, epoch := min(left, maxBatch), time.Now().Add(-e.Now().Mono)
		for range n {
			spans = (<-e.queue).appendOTLP(spans, epoch)
		}
		err := e.post(ctx, client, spans)
		if err != nil && !e.failing {
			e.Log.Warn("cannot export traces; dropping spans until the collector responds", "err", err)
		}
		if e.failing = err != nil; e.failing {
			e.dropped.Add(int64(n))
			return
		}
		e.exported.Add(int64(n))
	}
}

func (e *Exporter) post(ctx context.Context, client *http.Client, spans []object) error {
	body, err := json.Marshal(object{"resourceSpans": []object{{
		"resource": object{"attributes": []object{
			stringAttribute("service.name", "teralog"), stringAttribute("service.version", wire.Software), stringAttribute("service.instance.id", fmt.Sprint(e.Node)),
		}},
		"scopeSpans": []object{{"scope": object{"name": "teralog"}, "spans": spans}},
	}}})
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.Endpoint, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // lets the connection be reused
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s responded %s", e.Endpoint, resp.Status)
	}
	return nil
}

// WriteMetrics writes the exporter's counters.
func (e *Exporter) WriteMetrics(w *metrics.Writer) {
	w.Family("teralog_traces_total", metrics.Counter, "Sampled requests by the fate of their spans.")
	if e != nil {
		w.Sample(float64(e.exported.Load()), "outcome", "exported")
		w.Sample(float64(e.dropped.Load()), "outcome", "dropped")
	}
}
