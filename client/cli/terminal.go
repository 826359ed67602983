package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// isTerminal reports whether a person is at the other end of f.
func isTerminal(f any) bool {
	if l, ok := f.(*lockedWriter); ok {
		f = l.w
	}
	file, ok := f.(*os.File)
	if !ok {
		return false
	}
	st, err := file.Stat()
	if err != nil || st.Mode()&os.ModeCharDevice == 0 {
		return false
	}
	null, err := os.Stat(os.DevNull) // a character device, and nobody there
	return err != nil || !os.SameFile(st, null)
}

// confirm guards an action that cannot be undone, such as "delete topic t".
// Unless yes is set, the user must type name at a terminal, after seeing the tables of effects.
func confirm(ctx context.Context, in io.Reader, notes io.Writer, yes bool, action, name string, effects ...*table) error {
	if yes {
		return nil
	}
	if !isTerminal(in) {
		return usageError("this would %s, which cannot be undone; confirm with --yes", action)
	}
	for _, t := range effects {
		if err := t.write(notes); err != nil {
			return err
		}
	}
	word := "its name (" + printable(name) + ")"
	if name == "yes" {
		word = name
	}
	fmt.Fprintf(notes, "This will %s. Type %s to confirm: ", action, word)
	answer, err := newLineReader(interruptible(ctx, in), 4096).Next()
	if err != nil || strings.TrimSpace(string(answer)) != name {
		return errors.New("not confirmed; nothing was changed")
	}
	return nil
}
