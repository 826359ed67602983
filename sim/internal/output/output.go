package output

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"

	"github.com/teralog/teralog/internal/cli/flagset"
	"github.com/teralog/teralog/internal/exitcode"
)

// Flag defines -o, and returns whether it asks for JSON once f is parsed.
func Flag(f *flag.FlagSet) (asJSON *bool) {
	asJSON = new(bool)
	f.Func("o", "table or json", func(format string) error {
		if *asJSON = format == "json"; !*asJSON && format != "table" {
			return errors.New("must be table or json")
		}
		return nil
	})
	return asJSON
}

// JSON writes report as one indented object.
func JSON(out io.Writer, report any) error {
	e := json.NewEncoder(out)
	e.SetIndent("", "  ")
	return e.Encode(report)
}

// Verdict returns the value of a report's "verdict" for the outcome of a run.
func Verdict(err error) string {
	if err != nil {
		return err.Error()
	}
	return "nothing wrong"
}

// Parse reads a command line that has only flags, and reports whether the command is to run.
// If the line asks for help, Parse writes that to w.
func Parse(f *flag.FlagSet, args []string, w io.Writer, help string) (run bool, _ error) {
	f.SetOutput(io.Discard)
	switch rest, err := flagset.Parse(f, args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(w, help)
		return false, nil
	case err != nil:
		return false, exitcode.Misuse(fmt.Errorf("%w; see teralog %s --help", err, f.Name()))
	case len(rest) > 0:
		return false, exitcode.Misuse(fmt.Errorf("unexpected argument %q; see teralog %s --help", rest[0], f.Name()))
	}
	return true, nil
}
