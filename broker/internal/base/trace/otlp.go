package trace

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"time"

	"github.com/teralog/teralog/internal/base/build"
)

const (
	maxResponseBytes = 4 << 20
	maxRetryAfter    = time.Hour
)

// A result is the outcome of one export request.
type result struct {
	delivered  bool
	rejected   int64 // spans of a delivered request
	retry      bool
	retryAfter time.Duration
	err        error // may be a mere warning if delivered
}

func (e *Exporter) post(ctx context.Context, spans []object) result {
	body, err := json.Marshal(object{"resourceSpans": []object{{
		"resource": object{"attributes": []object{
			stringAttribute("service.name", "teralog"), stringAttribute("service.version", build.Version()), stringAttribute("service.instance.id", fmt.Sprint(e.Node)),
		}},
		"scopeSpans": []object{{"scope": object{"name": "teralog"}, "spans": spans}},
	}}})
	if err != nil {
		return result{err: err}
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.Endpoint, bytes.NewReader(body))
	if err != nil {
		return result{err: err}
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "teralog/"+build.Version())
	maps.Copy(req.Header, e.Headers)
	resp, err := e.client.Do(req)
	if err != nil {
		return result{retry: true, err: err}
	}
	defer resp.Body.Close()
	return readResult(resp, time.Now())
}

func readResult(resp *http.Response, now time.Time) (r result) {
	var body struct {
		Message        string // of a failure
		PartialSuccess struct {
			RejectedSpans json.Number // a number or a string
			ErrorMessage  string
		}
	}
	// Without a readable body, the status decides.
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	json.Unmarshal(text, &body)
	if r.delivered = resp.StatusCode/100 == 2; r.delivered {
		rejected, _ := body.PartialSuccess.RejectedSpans.Int64()
		if r.rejected = max(rejected, 0); r.rejected > 0 || body.PartialSuccess.ErrorMessage != "" {
			r.err = fmt.Errorf("the collector rejected %d spans: %.200q", r.rejected, body.PartialSuccess.ErrorMessage)
		}
		return r
	}
	switch resp.StatusCode {
	case http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		r.retry, r.retryAfter = true, min(parseRetryAfter(resp.Header.Get("Retry-After"), now), maxRetryAfter)
	}
	r.err = fmt.Errorf("the collector responded with HTTP status %d: %.200q", resp.StatusCode, body.Message)
	return r
}

// parseRetryAfter reads seconds or a date; anything else is 0.
func parseRetryAfter(value string, now time.Time) time.Duration {
	if date, err := http.ParseTime(value); err == nil {
		return date.Sub(now)
	}
	seconds, _ := strconv.ParseUint(value, 10, 32)
	return time.Duration(seconds) * time.Second
}
