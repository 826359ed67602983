package console

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"strconv"

	"github.com/teralog/teralog/wire"
)

// A Route is one HTTP endpoint. Its handler may block.
type Route struct {
	Path   string
	Params []string // accepted query parameters
	Page   string   // if set, the navigation links to the page in static/<Page>.js

	// Serve returns a value to send as JSON.
	Serve func(*Query) (any, error)
	// Write replaces Serve for other formats. It may return an error only
	// before it has written anything.
	Write func(http.ResponseWriter, *Query) error
}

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
	if code == wire.CodeUnauthenticated {
		w.Header().Set("WWW-Authenticate", `Basic realm="Teralog", charset="UTF-8"`)
	}
	writeJSON(w, statusOf(code), map[string]any{"error": map[string]string{"code": code.Error(), "message": message}})
}

func statusOf(code wire.Code) int {
	switch code {
	case wire.CodeInvalidRequest:
		return http.StatusBadRequest
	case wire.CodeUnauthenticated:
		return http.StatusUnauthorized
	case wire.CodeQuota:
		return http.StatusTooManyRequests
	case wire.CodeUnsupported, wire.CodeDenied:
		return http.StatusForbidden
	case wire.CodeUnknownTopic, wire.CodeUnknownPartition, wire.CodeTopicRecreated, wire.CodeOutOfRange, wire.CodeUnknownGroup:
		return http.StatusNotFound
	case wire.CodeBusy, wire.CodeNotLeader, wire.CodeShuttingDown, wire.CodeOffline,
		wire.CodeNotCoordinator, wire.CodeCoordinatorLoading, wire.CodeCoordinatorUnavailable:
		return http.StatusServiceUnavailable
	}
	return http.StatusInternalServerError
}
