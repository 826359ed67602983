package output

import (
	"encoding/json"
	"errors"
	"flag"
	"io"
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
