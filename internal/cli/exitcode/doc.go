// Package exitcode attaches the process's exit status to an error, so that a
// service manager can tell whether a restart would help.
package exitcode
