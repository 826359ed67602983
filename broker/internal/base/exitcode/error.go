package exitcode

// The exit codes besides 0, a clean shutdown, and 1.
const (
	Usage  = 2  // a bad command line; a panic also exits with 2
	IO     = 74 // a disk that cannot be trusted; do not restart blindly
	Config = 78 // a bad setting, or a data directory of another node or cluster
)

// With wraps err in an error whose ExitCode method returns code.
func With(code int, err error) error { return &exitError{code, err} }

type exitError struct {
	code int
	err  error
}

func (e *exitError) Error() string { return e.err.Error() }
func (e *exitError) Unwrap() error { return e.err }
func (e *exitError) ExitCode() int { return e.code }
