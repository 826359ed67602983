package flagset

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/teralog/teralog/internal/cli/exitcode"
)

// Flags are the flags of one command, with its help.
type Flags struct {
	*flag.FlagSet
	Help     string    // precedes the list of flags in --help
	Operands *[]string // receives the arguments that are not flags; nil: none are allowed

	sections  []string          // titles of the lists that follow Help
	sectionOf map[string]string // by flag name; a flag without an entry is in the first section
}

const mainSection = "Flags"

// New returns an empty set, whose help is the text and then a list of the flags.
func New(help string) *Flags {
	f := NewUnlisted(help)
	f.sections = []string{mainSection}
	return f
}

// NewUnlisted is New for a help text that describes the flags itself.
func NewUnlisted(help string) *Flags {
	return &Flags{FlagSet: new(flag.FlagSet), Help: help, sectionOf: map[string]string{}}
}

// Section calls define, and lists the flags that it adds under a title of their own.
func (f *Flags) Section(title string, define func()) {
	earlier := map[string]bool{}
	f.VisitAll(func(g *flag.Flag) { earlier[g.Name] = true })
	define()
	f.VisitAll(func(g *flag.Flag) {
		if !earlier[g.Name] {
			f.sectionOf[g.Name] = title
		}
	})
	f.sections = append(f.sections, title)
}

// Alias adds other names for a defined flag. IsSet and Visit report it under its original name.
func (f *Flags) Alias(name string, aliases ...string) {
	g := f.Lookup(name)
	for _, alias := range aliases {
		f.Var(flagAlias{g.Value, g}, alias, g.Usage)
	}
}

// Choice defines a flag that takes one of the choices, by default the first.
func (f *Flags) Choice(name, doc string, choices ...string) *string {
	value := choices[0]
	f.Var(OneOf(&value, choices...), name, doc+"; one of "+strings.Join(choices, ", "))
	return &value
}

// Output defines -o and --output, by default the first of the formats. A later call replaces the definition.
func (f *Flags) Output(to *string, doc string, formats ...string) {
	*to = formats[0]
	value := OneOf(to, formats...)
	if o := f.Lookup("o"); o != nil {
		o.Value, o.DefValue, o.Usage = value, *to, doc
		return
	}
	f.Var(value, "o", doc)
	f.Alias("o", "output")
}

// IsSet reports whether the flag, or an alias of it, was given.
func (f *Flags) IsSet(name string) (set bool) {
	f.Visit(func(g *flag.Flag) { set = set || g.Name == name })
	return set
}

// Parse reads a command line, and reports whether the command is to run. If the line asks
// for help, Parse writes it to out and returns no error. Errors have the exit status of misuse.
func (f *Flags) Parse(args []string, out io.Writer) (run bool, _ error) {
	switch rest, err := f.Apply(args); {
	case errors.Is(err, flag.ErrHelp):
		_, err := io.WriteString(out, f.fullHelp())
		return false, err
	case err != nil:
		return false, exitcode.With(exitcode.Usage, err)
	case f.Operands != nil:
		*f.Operands = rest
	case len(rest) > 0:
		return false, exitcode.With(exitcode.Usage, fmt.Errorf("unexpected argument %q; --help lists the flags", rest[0]))
	}
	return true, nil
}

// fullHelp returns Help and one line for each flag, with its aliases and its default.
func (f *Flags) fullHelp() string {
	aliases := map[string]string{}
	f.VisitAll(func(g *flag.Flag) {
		if a, ok := g.Value.(flagAlias); ok {
			aliases[a.of.Name] += ", " + dashed(g.Name)
		}
	})
	var b strings.Builder
	b.WriteString(f.Help)
	for _, title := range f.sections {
		fmt.Fprintf(&b, "\n%s:\n", title)
		f.VisitAll(func(g *flag.Flag) {
			if _, isAlias := g.Value.(flagAlias); isAlias || cmp.Or(f.sectionOf[g.Name], mainSection) != title {
				return
			}
			fmt.Fprintf(&b, "  %-20s  %s", dashed(g.Name)+aliases[g.Name], g.Usage)
			if !slices.Contains([]string{"", "0", "-1", "0s", "false", "[]"}, g.DefValue) {
				fmt.Fprintf(&b, " (default %s)", g.DefValue)
			}
			b.WriteByte('\n')
		})
	}
	return b.String()
}
