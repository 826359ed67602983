package cmdline

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/exitcode"
	"github.com/teralog/teralog/internal/text/spelling"
	"github.com/teralog/teralog/internal/text/units"
	"github.com/teralog/teralog/wire"
)

// Flags are those of one workload, with what stands before them in --help.
type Flags struct {
	*flag.FlagSet
	help string

	Operands *[]string // receives the arguments that are not flags; nil: none are allowed
}

// NewFlags returns an empty set of flags, whose usage message begins with help.
func NewFlags(help string) *Flags {
	f := &Flags{FlagSet: flag.NewFlagSet("", flag.ContinueOnError), help: help}
	f.SetOutput(io.Discard)
	return f
}

// Parse reads args. If help was asked for it is printed
// to out and the error is flag.ErrHelp.
func (f *Flags) Parse(args []string, out io.Writer) error {
	if f.Lookup("o") != nil && f.Lookup("output") == nil {
		flagset.Alias(f.FlagSet, "o", "output")
	}
	f.VisitAll(func(g *flag.Flag) { g.DefValue = g.Value.String() }) // a workload may have changed a shared default
	switch rest, err := flagset.Parse(f.FlagSet, args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprintf(out, "%s\nFlags:\n", f.help)
		flagset.Print(out, f.FlagSet)
		return err
	case err != nil:
		return Usage(err)
	case f.Operands != nil:
		*f.Operands = rest
	case len(rest) > 0:
		return Usage(fmt.Errorf("unexpected argument %q; --help lists the flags", rest[0]))
	}
	return nil
}

// IsSet reports whether the flag was given.
func (f *Flags) IsSet(name string) (set bool) {
	f.Visit(func(g *flag.Flag) { set = set || g.Name == name })
	return set
}

// A value is a flag with a grammar of its own.
type value[T any] struct {
	to     *T
	parse  func(string) (T, error)
	format func(T) string
}

func (v value[T]) String() string {
	if v.to == nil {
		return ""
	}
	return v.format(*v.to)
}

func (v value[T]) Set(s string) (err error) {
	*v.to, err = v.parse(s)
	return err
}

// OneOf is a flag whose value is one of a few words.
func OneOf(to *string, words ...string) flag.Value {
	return value[string]{to, func(s string) (string, error) {
		for _, w := range words {
			if strings.EqualFold(s, w) || s == "-1" && w == "all" { // Kafka's spelling of acks=all
				return w, nil
			}
		}
		known := strings.Join(words, ", ")
		if near := spelling.Nearest(s, words); near != "" {
			return "", fmt.Errorf("expected one of %s; did you mean %q?", known, near)
		}
		return "", fmt.Errorf("expected one of %s", known)
	}, func(s string) string { return s }}
}

// Settings is a flag key=value that may be given more than once.
type Settings []wire.Setting

func (l *Settings) String() string { return "" }

func (l *Settings) Set(s string) error {
	k, v, ok := strings.Cut(s, "=")
	if !ok {
		return fmt.Errorf("%q is not of the form key=value", s)
	}
	*l = append(*l, wire.Setting{Key: k, Value: v})
	return nil
}

// Or returns l with key set to value unless it is set already.
func (l Settings) Or(key, value string) Settings {
	if l.Get(key) != "" {
		return l
	}
	return append(slices.Clip(l), wire.Setting{Key: key, Value: value})
}

// Get returns the value of key, "" if there is none.
func (l Settings) Get(key string) string {
	for _, s := range l {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}

// MaxCount bounds rates and numbers of records, inclusive.
const MaxCount = 1e12

// ParseCount reads a whole number such as 1000000, 1_000_000, 250k or 1.5M.
func ParseCount(s string) (int64, error) {
	digits, scale := strings.ReplaceAll(s, "_", ""), 1.0
	for suffix, by := range map[string]float64{"k": 1e3, "K": 1e3, "M": 1e6, "G": 1e9} {
		if d, ok := strings.CutSuffix(digits, suffix); ok {
			digits, scale = d, by
			break
		}
	}
	n, err := strconv.ParseFloat(digits, 64)
	if n *= scale; err != nil || strings.Trim(digits, "0123456789.") != "" || n != float64(int64(n)) || n > MaxCount {
		return 0, fmt.Errorf("%q is not a number of records; write it like 5000, 250k or 1.5M", s)
	}
	return int64(n), nil
}

// ParseRate reads records a second, such as 250k/s; "/s" may be left out.
func ParseRate(s string) (int64, error) {
	n, err := ParseCount(strings.TrimSuffix(s, "/s"))
	if err != nil || n == 0 {
		return 0, fmt.Errorf("%q is not a rate, which counts records; write it like 250k/s", s)
	}
	return n, nil
}

// FormatCount writes n so that parseCount gives it back, as shortly as that
// goes.
func FormatCount(n int64) string {
	switch {
	case n != 0 && n%1e6 == 0:
		return strconv.FormatInt(n/1e6, 10) + "M"
	case n != 0 && n%1e3 == 0:
		return strconv.FormatInt(n/1e3, 10) + "k"
	}
	return strconv.FormatInt(n, 10)
}

// Run parses args and calls do, unless they ask for help.
func (f *Flags) Run(ctx context.Context, args []string, out io.Writer, do func() error) error {
	err := f.Parse(args, out)
	if err == nil {
		err = do()
	}
	switch {
	case errors.Is(err, flag.ErrHelp):
		return nil
	case err != nil && ctx.Err() != nil && errors.Is(err, context.Canceled):
		return ErrInterrupted
	}
	return err
}

// ErrInterrupted ends the process as Ctrl-C does, all having been said.
var ErrInterrupted = exitcode.With(130, nil)

// Usage marks err, unless it is nil, as a fault of the command line.
func Usage(err error) error { return exitcode.Misuse(err) }

// Var returns a flag that sets *to.
func Var[T any](to *T, parse func(string) (T, error), format func(T) string) flag.Value {
	return value[T]{to, parse, format}
}

// Size returns a flag for a number of bytes, such as 1KiB.
func Size(to *int64) flag.Value {
	return Var(to, units.ParseSize, units.FormatSize)
}

// Duration returns a flag for a duration, such as 30s or 7d.
func Duration(to *time.Duration) flag.Value {
	return Var(to, units.ParseDuration, units.FormatDuration)
}

// Within returns a usage error unless a flag's value is from least to most.
func Within[T int | int64](flag string, v, least, most T) error {
	if v < least || v > most {
		return Usage(fmt.Errorf("--%s %d: expected %d to %d", flag, v, least, most))
	}
	return nil
}
