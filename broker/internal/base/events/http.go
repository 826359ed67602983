package events

import (
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

const (
	maxSubscribers    = 32 // leaves connections for the other routes
	writeTimeout      = 10 * time.Second
	keepAliveInterval = 15 * time.Second
)

// A subscriber is one response to GET /events.
type subscriber struct {
	w      http.ResponseWriter
	stream bool // server-sent events instead of JSON lines
}

// ServeHTTP writes the events after ?since as JSON lines, and with ?follow keeps
// streaming. A line of kind "lost" stands for missed events. An EventSource gets
// server-sent events and resumes by itself.
func (b *Buffer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f := subscriber{w: w, stream: strings.Contains(r.Header.Get("Accept"), "text/event-stream")}
	since, follow, err := parseRequest(r, f.stream)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if follow {
		if b.subscribers.Add(1) > maxSubscribers {
			b.subscribers.Add(-1)
			http.Error(w, fmt.Sprintf("%d clients already follow the events; retry without follow", maxSubscribers), http.StatusServiceUnavailable)
			return
		}
		defer b.subscribers.Add(-1)
	}
	w.Header().Set("Content-Type", "application/x-ndjson; charset=utf-8")
	if f.stream {
		w.Header().Set("Content-Type", "text/event-stream")
	}
	if since < 0 {
		since = int64(b.First()) - 1
	}
	f.send(r, b, uint64(since), follow)
}

func (f *subscriber) send(r *http.Request, e *Buffer, seq uint64, follow bool) {
	silence := time.NewTimer(keepAliveInterval)
	defer silence.Stop()
	for {
		found, lost, wake := e.After(seq, readBatch)
		if wake == nil {
			last := found[len(found)-1].Seq
			if f.write(found, lost) != nil {
				return
			}
			seq = last
			continue
		}
		if !follow || f.flush() != nil {
			return
		}
		silence.Reset(keepAliveInterval)
		select {
		case <-wake:
		case <-silence.C:
			if _, err := io.WriteString(f.w, f.keepAlive()); err != nil {
				return
			}
		case <-r.Context().Done():
			return
		}
	}
}

func (f *subscriber) write(found []Event, lost uint64) error {
	var text []byte
	if lost > 0 {
		seq := found[0].Seq - 1
		text = f.line(text, seq, fmt.Sprintf(`{"seq":%d,"kind":"lost","fields":{"events":%d}}`, seq, lost))
	}
	for _, v := range found {
		text = f.line(text, v.Seq, v.JSON)
	}
	f.extendDeadline()
	_, err := f.w.Write(text)
	return err
}

func (f *subscriber) line(to []byte, seq uint64, line string) []byte {
	if !f.stream {
		return append(append(to, line...), '\n')
	}
	return fmt.Appendf(to, "id: %d\ndata: %s\n\n", seq, line)
}

func (f *subscriber) keepAlive() string {
	if f.stream {
		return ":\n\n"
	}
	return "\n"
}

func (f *subscriber) flush() error {
	f.extendDeadline()
	return http.NewResponseController(f.w).Flush()
}

func (f *subscriber) extendDeadline() {
	http.NewResponseController(f.w).SetWriteDeadline(time.Now().Add(writeTimeout))
}

// parseRequest returns since = -1 if the client wants every kept event.
func parseRequest(r *http.Request, stream bool) (since int64, follow bool, err error) {
	since, follow = -1, stream
	text := r.Header.Get("Last-Event-ID")
	for name, values := range r.URL.Query() {
		switch name {
		case "since":
			if text == "" {
				text = values[0]
			}
		case "follow":
			if follow = true; values[0] != "" {
				if follow, err = strconv.ParseBool(values[0]); err != nil {
					return 0, false, fmt.Errorf("follow is %q; expected true or false", values[0])
				}
			}
		default:
			return 0, false, fmt.Errorf("%q is not known; expected since or follow", name)
		}
	}
	if text != "" {
		if since, err = strconv.ParseInt(text, 10, 64); err != nil || since < 0 {
			return 0, false, fmt.Errorf("since is %q; expected the number of an event, or 0", text)
		}
	}
	return since, follow, nil
}
