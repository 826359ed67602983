// Package cli implements the teralog commands that talk to a cluster. Data goes
// to standard output, notes and progress to standard error. A failure is one
// line that gives the cause, and the exit code gives its kind.
package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/text/spelling"
)

// A subcommand is one verb of a command such as `teralog topic`.
type subcommand struct {
	names   string // separated by |; help shows the first
	summary string
	run     func(ctx context.Context, args []string, in io.Reader, out, notes io.Writer) error
}

// dispatch runs the subcommand that args[0] names.
func dispatch(ctx context.Context, command string, subs []subcommand, args []string, in io.Reader, out, notes io.Writer) error {
	var known []string
	help := fmt.Sprintf("Usage: teralog %s COMMAND [flags]\n\nCommands:\n", command)
	width := 15
	for _, s := range subs {
		name, _, _ := strings.Cut(s.names, "|")
		width = max(width, len(name))
	}
	for _, s := range subs {
		names := strings.Split(s.names, "|")
		if len(args) > 0 && slices.Contains(names, args[0]) {
			return s.run(ctx, args[1:], in, out, notes)
		}
		known = append(known, names[0])
		help += fmt.Sprintf("  %-*s  %s\n", width, names[0], s.summary)
	}
	help += fmt.Sprintf("\nRun `teralog %s COMMAND --help` for flags and examples.\n", command)
	if len(args) == 0 {
		fmt.Fprint(notes, help)
		return &exitError{Code: exitUsage}
	}
	if slices.Contains([]string{"-h", "-help", "--help", "help"}, args[0]) {
		_, err := fmt.Fprint(out, help)
		return err
	}
	if near := spelling.Nearest(args[0], known); near != "" {
		return usageError("unknown subcommand %q; did you mean %q?", args[0], near)
	}
	return usageError("unknown subcommand %q; expected one of %s, followed by its flags", args[0], strings.Join(known, ", "))
}
