package output

import (
	"encoding/json"
	"io"
)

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
