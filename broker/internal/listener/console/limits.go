package console

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"
)

const (
	// maxDataRequests bounds the requests of dataRoutes that are in progress.
	maxDataRequests = 256
	// maxRequests bounds all others, apart from probes and metrics.
	maxRequests = 64
	// spareConnections may be open beside those of both.
	spareConnections = 32

	// A request or a response must move progressBytes in every progressTimeout.
	progressBytes   = 64 << 10
	progressTimeout = 30 * time.Second
)

// MaxConnections returns the most HTTP connections of a process that may open maxFiles.
func MaxConnections(maxFiles int) int { return dataLimit(maxFiles) + maxRequests + spareConnections }

// dataLimit lowers maxDataRequests for a process with few descriptors, so that HTTP connections
// cannot take those that the logs need.
func dataLimit(maxFiles int) int {
	if maxFiles == 0 {
		return maxDataRequests
	}
	return min(max(maxFiles/16, 1), maxDataRequests)
}

// dataRoutes are those that applications call for each record. They and the
// administration are limited separately, so that neither crowds out the other.
var dataRoutes = []string{"POST /api/records", "GET /api/fetch", "POST /api/delays/cancel"}

// CarriesData reports whether a route is limited as data, and not as administration.
func CarriesData(method, path string) bool { return slices.Contains(dataRoutes, method+" "+path) }

// connections keeps space for probes and metrics. A connection is safe only while it serves
// a limited request; a new one replaces the least recently used of the others.
type connections struct {
	maxData int // see dataLimit

	mu        sync.Mutex
	data      int        // requests in progress
	others    int        // likewise
	evictable []net.Conn // least recently used first
}

type connKey struct{}

func (cs *connections) accept(ctx context.Context, c net.Conn) context.Context {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.data+cs.others+len(cs.evictable) >= cs.maxData+maxRequests+spareConnections {
		oldest := cs.evictable[0]
		cs.remove(oldest)
		if secure, ok := oldest.(*tls.Conn); ok {
			oldest = secure.NetConn() // closing it never blocks
		}
		oldest.Close()
	}
	cs.evictable = append(cs.evictable, c)
	return context.WithValue(ctx, connKey{}, c)
}

func (cs *connections) changed(c net.Conn, state http.ConnState) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.remove(c) && state != http.StateClosed && state != http.StateHijacked {
		cs.evictable = append(cs.evictable, c)
	}
}

func (cs *connections) remove(c net.Conn) (found bool) {
	i := slices.Index(cs.evictable, c)
	if i >= 0 {
		cs.evictable = slices.Delete(cs.evictable, i, i+1)
	}
	return i >= 0
}

// tryBegin counts a request in *busy, which is a field of cs.
func (cs *connections) tryBegin(c net.Conn, busy *int, limit int) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if *busy >= limit || !cs.remove(c) {
		return false
	}
	*busy++
	return true
}

func (cs *connections) end(c net.Conn, busy *int) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	*busy--
	cs.evictable = append(cs.evictable, c)
}

// limit applies maxData, maxRequests and progressTimeout to the requests of next.
func (cs *connections) limit(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if path := r.URL.Path; path != "/healthz" && path != "/readyz" && path != "/metrics" {
			c := r.Context().Value(connKey{}).(net.Conn)
			busy, limit := &cs.others, maxRequests
			if CarriesData(r.Method, path) {
				busy, limit = &cs.data, cs.maxData
			}
			if !cs.tryBegin(c, busy, limit) {
				w.Header().Set("Retry-After", "1")
				w.Header().Set("Connection", "close")
				http.Error(w, "too many HTTP requests are in progress", http.StatusServiceUnavailable)
				return
			}
			defer cs.end(c, busy)
		}
		if r.ContentLength != 0 {
			r = r.Clone(r.Context()) // the server still needs its own Body
			r.Body = &progressBody{ReadCloser: r.Body, control: http.NewResponseController(w)}
		}
		next.ServeHTTP(progressWriter{w}, r)
	}
}

// A progressWriter extends the write deadline for as long as the client reads.
type progressWriter struct{ http.ResponseWriter }

func (w progressWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w progressWriter) Write(p []byte) (written int, _ error) {
	for chunk := range slices.Chunk(p, progressBytes) {
		http.NewResponseController(w).SetWriteDeadline(time.Now().Add(progressTimeout))
		n, err := w.ResponseWriter.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// A progressBody extends the read deadline for as long as the client sends.
type progressBody struct {
	io.ReadCloser
	control *http.ResponseController
	due     int // bytes to be read before the next extension
	ended   bool
}

func (b *progressBody) Read(p []byte) (int, error) {
	if b.due <= 0 && !b.ended {
		b.due = progressBytes
		b.control.SetReadDeadline(time.Now().Add(progressTimeout))
	}
	n, err := b.ReadCloser.Read(p)
	b.due -= n
	b.ended = err != nil
	return n, err
}
