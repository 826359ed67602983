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

	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/wire"
)

// Flags are those of one workload.
type Flags struct{ *flagset.Flags }

// NewFlags returns an empty set of flags, whose usage message begins with help.
func NewFlags(help string) *Flags { return &Flags{flagset.New(help)} }

// Parse reads args. Its help shows the flags' current values as the defaults, since a workload
// may have changed a shared one. After printing help to out it returns flag.ErrHelp.
func (f *Flags) Parse(args []string, out io.Writer) error {
	f.VisitAll(func(g *flag.Flag) { g.DefValue = g.Value.String() })
	if run, err := f.Flags.Parse(args, out); run || err != nil {
		return err
	}
	return flag.ErrHelp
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

// Within returns a usage error unless a flag's value is from least to most.
func Within[T int | int64](flag string, v, least, most T) error {
	if v < least || v > most {
		return Usage(fmt.Errorf("--%s %d: expected %d to %d", flag, v, least, most))
	}
	return nil
}
