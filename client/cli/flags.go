package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/schema/schemaregistry"
)

// flags are a command's own flags, the connection flags and -o.
type flags struct {
	*flagset.Flags
	connection
	format   string // value of -o
	out      io.Writer
	notes    *lockedWriter // standard error unless the command sets w
	profile  string
	registry schemaregistry.Settings // only with addRegistryFlags

	doubtful bool // the default profile has overridden a login in the environment
}

func newFlags(usage string, out io.Writer) *flags {
	f := newLocalFlags(usage, out)
	f.Section("Connection flags", func() {
		f.addFlags(f.Flags)
		f.StringVar(&f.profile, "profile", os.Getenv("TERALOG_PROFILE"), "saved connection flags to use (TERALOG_PROFILE)")
	})
	return f
}

// newLocalFlags leaves the connection flags out.
func newLocalFlags(usage string, out io.Writer) *flags {
	f := &flags{Flags: flagset.New(usage), out: out, notes: &lockedWriter{w: os.Stderr}}
	f.formats("table")
	return f
}

// formats sets the choices of -o besides json. The first is the default.
func (f *flags) formats(choices ...string) {
	if !slices.Contains(choices, "json") {
		choices = append(choices, "json")
	}
	f.Output(&f.format, "output format: "+strings.Join(choices, ", "), choices...)
}

func (f *flags) json() bool { return f.format == "json" || f.format == "jsonl" }

// runLocal parses args and calls do with least to most arguments, or prints the
// help. It does not connect.
func (f *flags) runLocal(ctx context.Context, args []string, least, most int, do func(args []string) error) error {
	var rest []string
	f.Operands = &rest
	if run, err := f.Parse(args, f.out); !run {
		return err
	}
	if len(rest) < least || len(rest) > most {
		first, _, _ := strings.Cut(f.Help, "\n")
		return usageError("%d arguments given; %s", len(rest), first)
	}
	return coded(ctx, do(rest))
}

// A list is a flag that may be given more than once.
type list []string

func (l *list) String() string     { return fmt.Sprint([]string(*l)) }
func (l *list) Set(s string) error { *l = append(*l, s); return nil }

// oneOf returns a usage error unless value is one of the choices.
func oneOf(name, value string, choices ...string) error {
	if slices.Contains(choices, value) {
		return nil
	}
	return usageError("%s %q: expected one of %s", name, value, strings.Join(choices, ", "))
}
