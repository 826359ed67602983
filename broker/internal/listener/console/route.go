package console

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"net/http"
	"strconv"

	"github.com/teralog/teralog/wire"
)

// A Route is one HTTP endpoint. Its handler may block.
type Route struct {
	Path    string
	Post    bool     // it is an action; otherwise it serves GET and HEAD
	Params  []string // accepted query parameters
	Repeats string   // the parameter that may be given more than once, as filter always may
	Page    string   // if set, the navigation links to the page in static/<Page>.js

	// Serve returns a value to send as JSON.
	Serve func(*Query) (any, error)
	// Write replaces Serve for other formats. It may return an error only
	// before it has written anything.
	Write func(http.ResponseWriter, *Query) error
}

// Pattern names the route to http.ServeMux and to the access rules.
func (route Route) Pattern() string {
	if route.Post {
		return "POST " + route.Path
	}
	return route.Path
}

// A DetailedError is the failure of an action. It adds keys to the response, beside "error".
type DetailedError struct {
	Err     error
	Details map[string]any
}

func (e *DetailedError) Error() string { return e.Err.Error() }
func (e *DetailedError) Unwrap() error { return e.Err }

func (route Route) respond(w http.ResponseWriter, q *Query) error {
	if route.Write != nil {
		return route.Write(w, q)
	}
	if q.err != nil {
		return q.err
	}
	v, err := route.Serve(q)
	if err = cmp.Or(q.err, err); err == nil {
		writeJSON(w, http.StatusOK, v)
	}
	return err
}

func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(status)
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false) // nosniff keeps browsers from reading it as HTML
	e.Encode(v)            // fails only if the client has gone
}

func writeError(w http.ResponseWriter, err error) {
	code, message := wire.CodeOf(err), err.Error()
	if e, ok := errors.AsType[*wire.Error](err); ok && e.Message != "" {
		message = e.Message
		if e.RetryAfter > 0 {
			w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(e.RetryAfter.Seconds()))))
		}
	}
	if code == wire.CodeUnauthenticated && w.Header().Get("WWW-Authenticate") == "" {
		w.Header().Set("WWW-Authenticate", `Basic realm="Teralog", charset="UTF-8"`)
	}
	status := statusOf(code)
	body := map[string]any{"error": map[string]string{"code": code.Error(), "message": message}}
	if e, ok := errors.AsType[*DetailedError](err); ok {
		maps.Copy(body, e.Details)
		if code == wire.CodeTooLarge { // in a read it is the stored batch, not the request
			status = http.StatusRequestEntityTooLarge
		}
	}
	writeJSON(w, status, body)
}

func statusOf(code wire.Code) int {
	switch code {
	case wire.CodeConflict, wire.CodeTopicExists, wire.CodeGroupNotEmpty, wire.CodeReadOnly, wire.CodeFencedProducer:
		return http.StatusConflict
	case wire.CodeTimeout:
		return http.StatusGatewayTimeout
	case wire.CodeInvalidRequest, wire.CodeInvalidName, wire.CodeInvalidSetting, wire.CodeInvalidBatch, wire.CodeInvalidDelay:
		return http.StatusBadRequest
	case wire.CodeUnauthenticated:
		return http.StatusUnauthorized
	case wire.CodeQuota:
		return http.StatusTooManyRequests
	case wire.CodeUnsupported, wire.CodeDenied, wire.CodePartitionQuota:
		return http.StatusForbidden
	case wire.CodeUnknownTopic, wire.CodeUnknownPartition, wire.CodeTopicRecreated, wire.CodeOutOfRange, wire.CodeUnknownGroup, wire.CodeUnknownDelay:
		return http.StatusNotFound
	case wire.CodeBusy, wire.CodeNotLeader, wire.CodeShuttingDown, wire.CodeOffline, wire.CodeOffsetNotAvailable,
		wire.CodeNotEnoughReplicas, wire.CodeNotEnoughReplicasAfterAppend, wire.CodeDiskFull, wire.CodeDiskSlow,
		wire.CodeNotCoordinator, wire.CodeCoordinatorLoading, wire.CodeCoordinatorUnavailable:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
