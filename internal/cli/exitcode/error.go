package exitcode

import "errors"

// The exit codes besides 0, a clean shutdown, and 1.
const (
	Usage  = 2  // a bad command line; a panic also exits with 2
	IO     = 74 // a disk that cannot be trusted; do not restart blindly
	Config = 78 // a bad setting, or a data directory of another node or cluster
)

// An Error says how the process ends. Without Err it ends silently, since everything has been said.
type Error struct {
	Code int
	Err  error
}

func (e *Error) Error() string {
	if e.Err == nil {
		return ""
	}
	return e.Err.Error()
}

func (e *Error) Unwrap() error { return e.Err }

// ExitCode is how programs outside this module read the code.
func (e *Error) ExitCode() int { return e.Code }

// With wraps err in an error whose ExitCode method returns code.
func With(code int, err error) error { return &Error{code, err} }

// Misuse marks err, unless it is nil, as a fault of the command line. Only its text is kept.
func Misuse(err error) error {
	if err == nil {
		return nil
	}
	return With(Usage, errors.New(err.Error()))
}

// Of returns the exit code for a failure, which is 1 unless err has its own.
func Of(err error) int {
	var coded interface{ ExitCode() int }
	if errors.As(err, &coded) {
		return coded.ExitCode()
	}
	return 1
}
