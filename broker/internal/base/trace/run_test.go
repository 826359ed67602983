package trace

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/mem"
)

type collector func(*http.Request) (*http.Response, error)

func (c collector) RoundTrip(r *http.Request) (*http.Response, error) { return c(r) }

func TestExportFollowsOTLP(t *testing.T) {
	type reply struct {
		status           int // 0: the connection fails
		retryAfter, body string
	}
	// f exports four traces of two spans each. want counts the exported, rejected and dropped.
	f := func(want string, minTime time.Duration, replies ...reply) {
		synctest.Test(t, func(t *testing.T) {
			e := NewExporter(Config{Endpoint: "http://127.0.0.1:1", Now: func() mem.Now { return mem.Now{} }, Log: slog.New(slog.DiscardHandler)})
			var mu sync.Mutex
			var bodies []string
			start, took := time.Now(), time.Duration(0)
			e.client.Transport = collector(func(req *http.Request) (*http.Response, error) {
				mu.Lock()
				defer mu.Unlock()
				r := replies[min(len(bodies), len(replies)-1)]
				body, _ := io.ReadAll(req.Body)
				if bodies, took = append(bodies, string(body)), time.Since(start); r.status == 0 {
					return nil, errors.New("refused")
				}
				return &http.Response{StatusCode: r.status, Header: http.Header{"Retry-After": {r.retryAfter}}, Body: io.NopCloser(strings.NewReader(r.body))}, nil
			})
			for range 4 {
				e.Export(&Span{Stages: make([]Stage, 1)})
			}
			go e.Run(t.Context())
			time.Sleep(2 * time.Minute)
			mu.Lock()
			defer mu.Unlock()
			got := fmt.Sprint(e.exported.Load(), e.rejected.Load(), e.dropped.Load())
			if got != want || took < minTime || len(bodies) != len(replies) || len(slices.Compact(bodies)) != 1 {
				t.Errorf("%v: counts %s after %d requests in %v, want %s", replies, got, len(bodies), took, want)
			}
		})
	}
	ok := reply{status: 200}
	f("4 0 0", 0, ok)
	f("4 0 0", 0, reply{200, "", `{"partialSuccess": {"errorMessage": "only a warning"}}`})
	f("2 2 0", 0, reply{200, "", `{"partialSuccess": {"rejectedSpans": "3"}}`})
	f("0 4 0", 0, reply{200, "", `{"partialSuccess": {"rejectedSpans": 99}}`})
	f("0 0 4", 0, reply{status: 400})
	f("0 0 4", 0, reply{status: 500})
	f("4 0 0", time.Minute, reply{429, "60", ""}, ok)
	f("4 0 0", time.Minute, reply{503, "Sat, 01 Jan 2000 00:01:00 GMT", ""}, ok)
	f("4 0 0", 3*time.Second, reply{}, reply{502, "soon", ""}, reply{status: 504}, ok)
	f("0 0 4", 15*time.Second, make([]reply, maxAttempts)...)
}

func TestParseHeaders(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeff# keys\r\n\r\nauthorization: Basic a#b== # note\r\n x-team = \"a:b\"": "map[Authorization:[Basic a#b==] X-Team:[a:b]]",
		"a: b\nhunter2":    "line 2: expected",
		"a:":               "line 1: expected",
		"a: “hunter2”":     "line 1: expected",
		"a: b\nA: hunter2": "given twice",
		"content-type: x":  "sets Content-Type itself",
	} {
		if got := fmt.Sprint(ParseHeaders([]byte(text))); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
