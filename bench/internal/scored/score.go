package scored

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"text/tabwriter"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/report"
)

// A Score is a measured figure beside its target.
type Score struct {
	Name   string  `json:"name"`
	Value  float64 `json:"value"`
	Target float64 `json:"target"`
	Unit   string  `json:"unit"`
	Met    bool    `json:"met"`
	Note   string  `json:"note,omitempty"`
}

func AtMost(name string, value, target float64, unit, note string) Score {
	return Score{name, value, target, unit, value <= target, note}
}

func AtLeast(name string, value, target float64, unit, note string) Score {
	return Score{name, value, target, unit, value >= target, note}
}

// writeScores prints scores measured on the files in dir, as text or json. A
// missed target is not an error.
func writeScores(out io.Writer, format, dir string, scores []Score) error {
	machine := loadgen.MachineOf(cmp.Or(dir, os.TempDir()))
	if format == "json" {
		return loadgen.WriteJSON(out, map[string]any{"machine": machine, "figures": scores})
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "FIGURE\tMEASURED\tTARGET\tRESULT\tNOTE")
	for _, s := range scores {
		result := "missed"
		if s.Met {
			result = "met"
		}
		fmt.Fprintf(w, "%s\t%s %s\t%s %[3]s\t%[5]s\t%s\n", s.Name, report.Significant(s.Value), s.Unit, report.Significant(s.Target), result, s.Note)
	}
	fmt.Fprintf(w, "\n%v, commit %s\n", machine, machine.Commit)
	return w.Flush()
}
