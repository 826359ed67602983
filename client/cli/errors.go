package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/wire"
)

// Exit codes. Other failures exit with 1.
const (
	exitUsage       = 2
	exitNotFound    = 3
	exitExists      = 4
	exitAuth        = 5
	exitUnreachable = 6
	exitConflict    = 7
	exitPartly      = 8 // some of many records failed
	exitUnhealthy   = 10
	exitInterrupted = 130
)

// exitNames are the JSON error codes of failures that have no protocol code.
var exitNames = map[int]string{
	exitUsage: "USAGE", exitNotFound: "NOT_FOUND", exitExists: "EXISTS", exitAuth: "DENIED", exitUnreachable: "UNREACHABLE",
	exitConflict: "CONFLICT", exitPartly: "PARTIAL", exitUnhealthy: "UNHEALTHY", exitInterrupted: "INTERRUPTED",
}

var exitCodes = map[wire.Code]int{
	wire.CodeUnauthenticated: exitAuth,
	wire.CodeDenied:          exitAuth,
	wire.CodeUnknownUser:     exitNotFound,
	wire.CodeUserExists:      exitExists,

	wire.CodeUnknownGroup:          exitNotFound,
	wire.CodeInvalidSessionTimeout: exitUsage,
	wire.CodeGroupNotEmpty:         exitConflict,
	wire.CodeGroupSubscribed:       exitConflict,
	wire.CodeInconsistentProtocol:  exitConflict,
	wire.CodeFencedInstance:        exitConflict,
	wire.CodeUnknownMember:         exitConflict,

	wire.CodeInvalidName:       exitUsage,
	wire.CodeInvalidSetting:    exitUsage,
	wire.CodeInvalidRequest:    exitUsage,
	wire.CodeUnsupported:       exitUsage,
	wire.CodeUnknownTopic:      exitNotFound,
	wire.CodeTopicExists:       exitExists,
	wire.CodeConflict:          exitConflict,
	wire.CodeTopicRecreated:    exitConflict,
	wire.CodeTruncated:         exitConflict,
	wire.CodeInvalidTxnTimeout: exitUsage,
	wire.CodeInvalidDelay:      exitUsage,
	wire.CodeUnknownTxn:        exitNotFound,
	wire.CodeUnknownMirror:     exitNotFound,
	wire.CodeUnknownDelay:      exitNotFound,
	wire.CodeInvalidTxnState:   exitConflict,
	wire.CodeTxnAborted:        exitConflict,
	wire.CodeFencedProducer:    exitConflict,
	wire.CodeOutOfRange:        exitConflict,
}

type exitError = exitcode.Error

func usageError(format string, args ...any) error {
	return &exitError{Code: exitUsage, Err: fmt.Errorf(format, args...)}
}

// coded gives err the exit code of its kind.
func coded(ctx context.Context, err error) error {
	var exit *exitError
	var dial *net.OpError
	var cert *tls.CertificateVerificationError
	switch code := wire.CodeOf(err); {
	case err == nil || errors.As(err, &exit):
		return err
	case ctx.Err() != nil:
		return &exitError{Code: exitInterrupted, Err: errors.New("interrupted")}
	case incomplete(err):
		return &exitError{Code: exitPartly, Err: err}
	case exitCodes[code] != 0:
		return &exitError{Code: exitCodes[code], Err: err}
	case errors.As(err, &dial) || errors.Is(err, wire.ErrNotSent) && code == wire.CodeInternal || errors.As(err, &cert) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, client.ErrTimeout):
		return &exitError{Code: exitUnreachable, Err: err}
	}
	return err
}

// ReportError prints the error of a command to w, as JSON if args ask for
// -o json, and returns the exit code. The prefix names the command.
func ReportError(w io.Writer, prefix string, args []string, err error) int {
	if err == nil {
		return 0
	}
	exit := exitcode.Of(err)
	switch {
	case err.Error() == "":
	case wantsJSON(args):
		writeJSONError(w, jsonError{Code: exitNames[exit], Retryable: exit == exitUnreachable, Exit: exit}, err)
	default:
		fmt.Fprintf(w, "%s: %s\n", prefix, err)
	}
	return exit
}

// wantsJSON scans args itself, because the error may be that they do not parse.
func wantsJSON(args []string) bool {
	for i, arg := range args {
		name, value, joined := strings.Cut(arg, "=")
		if !joined && i+1 < len(args) {
			value = args[i+1]
		}
		if arg == "-ojson" || value == "json" && slices.Contains([]string{"-o", "--o", "-output", "--output"}, name) {
			return true
		}
	}
	return false
}

type jsonError struct {
	Code      string `json:"code"`
	Message   string `json:"message"`
	Retryable bool   `json:"retryable"`
	Exit      int    `json:"exit_code,omitempty"`
	Line      int64  `json:"line,omitempty"`
}

// writeJSONError completes e from err and prints it on one line.
func writeJSONError(w io.Writer, e jsonError, err error) {
	e.Code, e.Message = cmp.Or(e.Code, "FAILED"), err.Error()
	if code, ok := errors.AsType[wire.Code](err); ok {
		e.Code, e.Retryable = code.Error(), code.Retriable() && e.Exit != exitNotFound
	}
	json.NewEncoder(w).Encode(map[string]jsonError{"error": e})
}

// incomplete reports whether a listing has results to print despite err.
func incomplete(err error) bool { return errors.As(err, new(*client.IncompleteError)) }
