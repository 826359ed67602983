package flagset

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/spelling"
	"github.com/teralog/teralog/internal/text/units"
)

// Apply is the flag grammar of every teralog command. It sets the flags
// in args and returns the other arguments. Beyond what package flag accepts,
// flags may follow arguments, one-letter flags may be combined (-qZ) and
// joined to their value (-n1), and durations use units.ParseDuration. Everything
// after "--" is an argument. For -h and --help the error is flag.ErrHelp.
func (f *Flags) Apply(args []string) (positional []string, err error) {
	for len(args) > 0 {
		arg := args[0]
		args = args[1:]
		if arg == "--" {
			return append(positional, args...), nil
		}
		if len(arg) < 2 || arg[0] != '-' {
			positional = append(positional, arg)
			continue
		}
		given, err := splitFlag(f.FlagSet, arg)
		if err != nil {
			return nil, err
		}
		for _, g := range given {
			if g.needsValue {
				if len(args) == 0 {
					return nil, fmt.Errorf("flag needs an argument: %s", dashed(g.flag.Name))
				}
				g.value, args = args[0], args[1:]
			}
			if err := setFlag(f.FlagSet, g.flag, g.value); err != nil {
				return nil, fmt.Errorf("invalid value %q for flag %s: %w", g.value, dashed(g.flag.Name), err)
			}
		}
	}
	return positional, nil
}

type givenFlag struct {
	flag       *flag.Flag
	value      string
	needsValue bool // the value is the next argument
}

// splitFlag returns the flags that one argument names.
func splitFlag(set *flag.FlagSet, arg string) ([]givenFlag, error) {
	text, long := strings.CutPrefix(arg[1:], "-")
	name, value, hasValue := strings.Cut(text, "=")
	switch f := set.Lookup(name); {
	case f != nil && !hasValue && isBoolFlag(f):
		return []givenFlag{{flag: f, value: "true"}}, nil
	case f != nil:
		return []givenFlag{{f, value, !hasValue}}, nil
	case name == "h" || name == "help":
		return nil, flag.ErrHelp
	}
	var known []string
	set.VisitAll(func(f *flag.Flag) { known = append(known, f.Name) })
	near := spelling.Nearest(name, known)
	// -form is a mistyped -from, not -f with the value "orm".
	typo := near != "" && len(name) > 3 && near[0] == name[0] && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz-") == ""
	if given := splitLetters(set, text); given != nil && !long && !typo {
		return given, nil
	}
	if near != "" {
		return nil, fmt.Errorf("flag provided but not defined: %s; did you mean --%s?", dashed(name), near)
	}
	return nil, fmt.Errorf("flag provided but not defined: %s; --help lists the flags", dashed(name))
}

// splitLetters reads text as one-letter flags, or returns nil.
func splitLetters(set *flag.FlagSet, text string) (given []givenFlag) {
	for i := range len(text) {
		f := set.Lookup(text[i : i+1])
		if f == nil {
			return nil
		}
		if !isBoolFlag(f) {
			return append(given, givenFlag{f, text[i+1:], i+1 == len(text)})
		}
		given = append(given, givenFlag{flag: f, value: "true"})
	}
	return given
}

// setFlag is set.Set with errors that state the expected form.
func setFlag(set *flag.FlagSet, f *flag.Flag, value string) error {
	if a, ok := f.Value.(flagAlias); ok {
		f = a.of
	}
	expected := ""
	if g, ok := f.Value.(flag.Getter); ok {
		switch g.Get().(type) {
		case time.Duration:
			if d, err := units.ParseDuration(value); err == nil {
				value = d.String()
			}
			expected = "a duration such as 250ms, 90s, 1h30m or 7d"
		case bool:
			expected = "true or false"
		case int, int64, uint, uint64:
			expected = "a whole number"
		case float64:
			expected = "a number"
		}
	}
	err := set.Set(f.Name, value)
	if err != nil && expected != "" {
		return errors.New("expected " + expected)
	}
	return err
}

func isBoolFlag(f *flag.Flag) bool {
	b, ok := f.Value.(interface{ IsBoolFlag() bool })
	return ok && b.IsBoolFlag()
}

func dashed(name string) string {
	if len(name) == 1 {
		return "-" + name
	}
	return "--" + name
}

type flagAlias struct {
	flag.Value
	of *flag.Flag
}

func (a flagAlias) IsBoolFlag() bool { return isBoolFlag(a.of) }
