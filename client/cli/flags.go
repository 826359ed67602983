package cli

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/schemaregistry"
)

// flags are a command's own flags, the connection flags and -o.
type flags struct {
	*flag.FlagSet
	connection
	usage    string // precedes the flags in --help
	format   string // value of -o
	out      io.Writer
	notes    *lockedWriter // standard error unless the command sets w
	profile  string
	registry schemaregistry.Settings // only with addRegistryFlags

	connects bool // the command has the connection flags
	doubtful bool // the default profile has overridden a login in the environment
}

func newFlags(usage string, out io.Writer) *flags {
	f := newLocalFlags(usage, out)
	f.connects = true
	f.addFlags(f.FlagSet)
	f.StringVar(&f.profile, "profile", os.Getenv("TERALOG_PROFILE"), "saved connection flags to use (TERALOG_PROFILE)")
	return f
}

// newLocalFlags leaves the connection flags out.
func newLocalFlags(usage string, out io.Writer) *flags {
	f := &flags{FlagSet: flag.NewFlagSet("", flag.ContinueOnError), usage: usage, out: out, notes: &lockedWriter{w: os.Stderr}}
	f.Var(&enum{to: &f.format}, "o", "")
	f.alias("o", "output")
	f.formats("table")
	return f
}

// formats sets the choices of -o besides json. The first is the default.
func (f *flags) formats(choices ...string) {
	if !slices.Contains(choices, "json") {
		choices = append(choices, "json")
	}
	o := f.Lookup("o")
	o.Value.(*enum).choices = choices
	f.format, o.DefValue, o.Usage = choices[0], choices[0], "output format: "+strings.Join(choices, ", ")
}

func (f *flags) json() bool { return f.format == "json" || f.format == "jsonl" }

func (f *flags) alias(name string, aliases ...string) { flagset.Alias(f.FlagSet, name, aliases...) }

// choice defines a flag that takes one of the choices, by default the first.
func (f *flags) choice(name, doc string, choices ...string) *string {
	value := choices[0]
	f.Var(&enum{&value, choices}, name, doc+"; one of "+strings.Join(choices, ", "))
	return &value
}

// isSet reports whether the flag, or an alias of it, was given.
func (f *flags) isSet(name string) (set bool) {
	f.Visit(func(g *flag.Flag) { set = set || g.Name == name })
	return set
}

// runLocal parses args and calls do with least to most arguments, or prints the
// help. It does not connect.
func (f *flags) runLocal(ctx context.Context, args []string, least, most int, do func(args []string) error) error {
	rest, err := flagset.Parse(f.FlagSet, args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		f.printHelp()
		return nil
	case err != nil:
		return usageError("%w", err)
	case len(rest) < least || len(rest) > most:
		first, _, _ := strings.Cut(f.usage, "\n")
		return usageError("%d arguments given; %s", len(rest), first)
	}
	return coded(ctx, do(rest))
}

// printHelp lists the command's own flags before those that all clients share.
func (f *flags) printHelp() {
	var own, shared flag.FlagSet
	f.VisitAll(func(g *flag.Flag) {
		set := &own
		if f.connects && (g.Name == "profile" || isConnectionFlag(g.Name)) {
			set = &shared
		}
		set.Var(g.Value, g.Name, g.Usage)
		set.Lookup(g.Name).DefValue = g.DefValue // Var takes the parsed value for the default
	})
	fmt.Fprintf(f.out, "%s\nFlags:\n", f.usage)
	flagset.Print(f.out, &own)
	if f.connects {
		fmt.Fprint(f.out, "\nConnection flags:\n")
		flagset.Print(f.out, &shared)
	}
}

type enum struct {
	to      *string
	choices []string
}

func (e *enum) String() string { return *e.to }

func (e *enum) Set(s string) error {
	for _, c := range e.choices {
		if strings.EqualFold(s, c) {
			*e.to = c
			return nil
		}
	}
	return fmt.Errorf("expected one of %s", strings.Join(e.choices, ", "))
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
