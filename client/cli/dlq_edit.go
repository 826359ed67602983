package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"unicode/utf8"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/text/units"
)

const maxEditBytes = 8 << 20 // as in client.RedriveOptions.Edit

// A letterEditor is `dlq redrive --exec`.
type letterEditor struct {
	command  execFlags
	failures int
	changes  []letterChange // of a dry run with -o json
}

// A letterChange is an edit, as a dry run prints it.
type letterChange struct {
	Origin string `json:"origin"`
	Old    string `json:"old"`
	New    string `json:"new"`
}

func newLetterEditor(f *flags) *letterEditor {
	e := &letterEditor{command: execFlags{f: f}}
	f.StringVar(&e.command.command, "exec", "", "correct each letter with this shell command, which reads the value and prints the new one")
	f.DurationVar(&e.command.options.Timeout, "exec-timeout", 0, "end a command after this time, as a failure")
	return e
}

func (e *letterEditor) check(ctx context.Context) error {
	switch c := &e.command; {
	case !c.f.IsSet("exec"):
		return c.f.forbid("needs --exec", "exec-timeout")
	case c.command == "" || c.options.Timeout < 0:
		return usageError("--exec cannot be empty, and --exec-timeout cannot be negative")
	}
	if err := checkCommand(ctx, e.command.command); err != nil {
		return cannotStart(err)
	}
	return nil
}

// edit returns a letter's new value, and reports a failure. A dry run also shows the change.
func (e *letterEditor) edit(ctx context.Context, l *client.DeadLetter, dryRun bool) ([]byte, error) {
	f, origin := e.command.f, fmt.Sprintf("%s/%d@%d", l.Topic, l.Partition, l.Offset)
	value, err := e.run(ctx, l)
	switch {
	case err != nil && ctx.Err() == nil:
		if e.failures++; e.failures <= maxComplaints {
			fmt.Fprintf(f.notes, "%s stays: %s\n", origin, printable(err.Error()))
		}
	case err != nil || !dryRun || bytes.Equal(value, l.Value):
	case f.json():
		e.changes = append(e.changes, letterChange{origin, string(appendReadable(nil, l.Value)), string(appendReadable(nil, value))})
	default:
		show := fieldFormatterFor(f.out)
		fmt.Fprintf(f.out, "%s\t%s\n- %s\n+ %s\n", origin, show(nil, l.Key), show(nil, l.Value), show(nil, value))
	}
	return value, err
}

func (e *letterEditor) run(ctx context.Context, l *client.DeadLetter) ([]byte, error) {
	if timeout := e.command.options.Timeout; timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	out := boundedBuffer{limit: max(maxEditBytes, len(l.Value)+1)}
	_, err := e.command.run(ctx, l.Delivery, &out)
	value := out.bytes
	if isText(l.Value) && !bytes.HasSuffix(l.Value, []byte("\n")) && isText(value) { // text tools end their output with one
		value = bytes.TrimSuffix(value, []byte("\n"))
	}
	switch {
	case out.overflows:
		return nil, fmt.Errorf("the command has printed more than %s", units.FormatSize(int64(out.limit)))
	case err != nil:
		return nil, err
	case len(value) == 0 && len(l.Value) > 0:
		return nil, errors.New("the command has printed nothing")
	case len(value) == 0:
		return l.Value, nil // null stays null
	}
	return value, nil
}

// isText reports whether b is text, in which a last line feed is no data.
func isText(b []byte) bool {
	return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool { return r < ' ' && r != '\t' && r != '\n' && r != '\r' })
}

type boundedBuffer struct {
	bytes     []byte
	limit     int
	overflows bool
}

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if b.overflows = b.overflows || len(b.bytes)+len(p) > b.limit; b.overflows {
		return 0, io.ErrShortWrite
	}
	b.bytes = append(b.bytes, p...)
	return len(p), nil
}
