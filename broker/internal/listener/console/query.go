package console

import (
	"cmp"
	"context"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// A Query is a request's caller and parameters. Its getters record the first
// invalid parameter for Err.
type Query struct {
	Caller       *admission.Caller
	Op           *ops.Operation
	ShowsRecords bool // http-records allows it

	ops     ops.Call
	decoder *schemaregistry.Decoder // nil without a schema registry
	request *http.Request
	values  url.Values
	err     error
}

// parseQuery treats unknown and repeated parameters as invalid, so that a typo
// is not silently ignored.
func parseQuery(r *http.Request, route Route) *Query {
	values, err := url.ParseQuery(r.URL.RawQuery)
	q := &Query{request: r, values: values}
	if err != nil {
		q.fail("%v", err)
	}
	for name, all := range values {
		switch {
		case !slices.Contains(route.Params, name):
			q.fail("unknown parameter %q; expected: %s", name, cmp.Or(strings.Join(route.Params, ", "), "none"))
		case len(all) > 1 && name != route.Repeats && name != "filter":
			q.fail("%s is given %d times", name, len(all))
		case all[0] == "" && r.Method == http.MethodPost:
			// An unset shell variable must not drop a condition, a delay or a dry run.
			q.fail("%s has no value", name)
		}
	}
	return q
}

func (q *Query) fail(format string, args ...any) {
	if q.err == nil {
		q.err = wire.Errorf(wire.CodeInvalidRequest, format, args...)
	}
}

// Err describes the first invalid parameter, or returns nil.
func (q *Query) Err() error { return q.err }

// Context ends when the client disconnects.
func (q *Query) Context() context.Context { return q.request.Context() }

// Text returns a parameter, or "" if it is absent.
func (q *Query) Text(name string) string { return q.values.Get(name) }

// Number returns an integer parameter from low to high, or fallback.
func (q *Query) Number(name string, low, high, fallback int64) int64 {
	s := q.Text(name)
	if s == "" {
		return fallback
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err == nil && low <= n && n <= high {
		return n
	}
	if high == math.MaxInt64 {
		q.fail("%s is %q; expected a whole number not below %d", name, s, low)
	} else {
		q.fail("%s is %q; expected a whole number from %d to %d", name, s, low, high)
	}
	return fallback
}

// OneOf returns a parameter that must be one of choices. The first is the default.
func (q *Query) OneOf(name string, choices ...string) string {
	s := cmp.Or(q.Text(name), choices[0])
	if !slices.Contains(choices, s) {
		q.fail("%s is %q; expected one of %s", name, s, strings.Join(choices, ", "))
		return choices[0]
	}
	return s
}

// Flag returns a parameter that is true or false, the default.
func (q *Query) Flag(name string) bool {
	set, err := strconv.ParseBool(cmp.Or(q.Text(name), "false"))
	if err != nil {
		q.fail("%s is %q; expected true or false", name, q.Text(name))
	}
	return set
}

// finds reports whether one of the texts contains the parameter find, in any letter case.
func (q *Query) finds(texts ...string) bool {
	find := strings.ToLower(strings.TrimSpace(q.Text("find")))
	return slices.ContainsFunc(texts, func(s string) bool { return strings.Contains(strings.ToLower(s), find) })
}

// pageOf returns up to size rows, after as many as the parameter skip says.
func pageOf[T any](q *Query, rows []T, size int) []T {
	rows = rows[min(int(q.Number("skip", 0, math.MaxInt32, 0)), len(rows)):]
	return rows[:min(size, len(rows))]
}

// MaxBodyBytes bounds the body of an action.
const MaxBodyBytes = 4 << 20

var errLargeBody = wire.Errorf(wire.CodeTooLarge, "a body is at most %s", units.FormatSize(MaxBodyBytes))

// Body reads the request's body.
func (q *Query) Body() ([]byte, error) {
	if q.request.ContentLength > MaxBodyBytes {
		return nil, errLargeBody
	}
	body, err := io.ReadAll(io.LimitReader(q.request.Body, MaxBodyBytes+1))
	switch {
	case err != nil:
		return nil, wire.Errorf(wire.CodeInvalidRequest, "cannot read the body: %v", err)
	case len(body) > MaxBodyBytes:
		return nil, errLargeBody
	}
	return body, nil
}

// Authorize checks the right that the route's operation needs on a resource.
func (q *Query) Authorize(kind wire.ResourceType, name string) error {
	return q.Op.Needs.Authorize(q.Caller, kind, name)
}
