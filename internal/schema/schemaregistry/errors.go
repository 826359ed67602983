package schemaregistry

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"
)

var (
	// ErrUnavailable matches the error of bytes that may be decodable later, since the fault is not theirs.
	ErrUnavailable = errors.New("the schema is unavailable")
	// ErrNeedsScan matches the error of Keys if only the decoded keys of all records can tell which stand for a text.
	ErrNeedsScan = errors.New("the stored form of such a key cannot be derived from its text")

	errNotFound   = errors.New("not in the registry")
	errNoRegistry = errors.New("its response is not that of a registry; check the URL")
)

// An unavailable is the reason why a Decoder has not tried, or not waited.
type unavailable string

func (u unavailable) Error() string      { return string(u) }
func (unavailable) Is(target error) bool { return target == ErrUnavailable }

// A failure is an error of the registry or the way to it, whereas other errors concern one schema.
type failure struct{ error }

func (f failure) Error() string        { return "the schema registry failed: " + f.error.Error() }
func (f failure) Unwrap() error        { return f.error }
func (f failure) Is(target error) bool { return target == ErrUnavailable }

// A statusError is an HTTP status other than 200.
type statusError int

func (status statusError) Error() string {
	advice := ""
	switch {
	case status == http.StatusNotFound:
		advice = "; check the path of the URL"
	case status == http.StatusUnauthorized || status == http.StatusForbidden:
		advice = "; check schema-registry-user, its password and its rights"
	case status/100 == 3:
		advice = "; redirects are not followed"
	}
	return fmt.Sprintf("status %d%s", int(status), advice)
}

// refusal explains a response whose status is not 200.
func refusal(resp *http.Response) error {
	var detail struct {
		Code int `json:"error_code"`
	}
	_ = json.NewDecoder(io.LimitReader(resp.Body, maxRefusalBytes)).Decode(&detail)       // a proxy's response has no code
	if resp.StatusCode == http.StatusNotFound && detail.Code/100 == http.StatusNotFound { // 40401 to 40403: no such subject, version or schema
		return errNotFound
	}
	return failure{statusError(resp.StatusCode)}
}

// isUnsupported reports whether a registry lacks an optional request, or the login lacks the right to it.
func isUnsupported(err error) bool {
	status, _ := errors.AsType[statusError](err)
	return err == errNotFound || status == http.StatusNotImplemented || status/100 == 4 && attempts(err) == 1
}

// The pause between attempts doubles.
const (
	firstPause   = 100 * time.Millisecond
	fewAttempts  = 3 // 0.3 s of pauses
	manyAttempts = 8 // 12.7 s
)

// attempts returns how often a request that ends with err is tried in all. A fault that is often
// permanent, such as a refused connection, gets few attempts, so that a wrong URL shows soon.
func attempts(err error) int {
	switch status, _ := errors.AsType[statusError](err); status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout:
		return manyAttempts
	case http.StatusInternalServerError:
		return fewAttempts
	case 0:
	default:
		return 1
	}
	op, isNetwork := errors.AsType[*net.OpError](err)
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), isNetwork && (op.Op == "read" || op.Op == "write"):
		return manyAttempts // the connection broke
	case errors.Is(err, ErrUnavailable) && !errors.Is(err, errNoRegistry):
		return fewAttempts
	}
	return 1
}

// parseRetryAfter reads the header in either form. It returns 0 if the header is missing or invalid.
func parseRetryAfter(header string) time.Duration {
	if seconds, err := strconv.ParseUint(header, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(header); err == nil {
		return time.Until(at)
	}
	return 0
}
