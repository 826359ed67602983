package suite

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/compare"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/internal/text/textfile"
)

const compareHelp = `Usage: teralog bench compare A.json B.json [flags]

Shows the figures whose ranges in A and B do not overlap. Each file holds the JSON
output of one or more runs of a benchmark. A verdict takes three samples a side:
runs, pairs of the suite, rounds of limits, or the seconds of a single run. With
three, one figure in ten differs by chance; with five, one in 126.

  for i in 1 2 3 4 5; do
    ./old bench produce -o json >> A.json
    ./new bench produce -o json >> B.json
  done
  teralog bench compare A.json B.json
`

// RunCompare is the command `teralog bench compare`.
func RunCompare(ctx context.Context, args []string, _ loadgen.Start, _ io.Reader, out, _ io.Writer) error {
	var files []string
	f, format := cmdline.NewFlags(compareHelp), "text"
	f.Operands = &files
	all := f.Bool("all", false, "also list the figures within the spread")
	f.Output(&format, "text or json", "text", "json")
	return f.Run(ctx, args, out, func() (err error) {
		if len(files) != 2 {
			return cmdline.Usage(errors.New("expected two files: teralog bench compare A.json B.json"))
		}
		var sides [2]*compare.Results
		for i, name := range files {
			if sides[i], err = readResults(name); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		changes, notes := compare.Changes(sides[0], sides[1]), compare.Notes(sides[0], sides[1])
		if format == "json" {
			return loadgen.WriteJSON(out, map[string]any{"figures": changes, "notes": notes})
		}
		return writeChanges(out, changes, notes, *all)
	})
}

func readResults(name string) (*compare.Results, error) {
	const maxBytes = 64 << 20
	f, err := os.Open(name)
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if err != nil {
		return nil, errors.Unwrap(err)
	}
	if len(data) > maxBytes {
		return nil, fmt.Errorf("larger than %s", loadgen.Spaced(maxBytes))
	}
	lines, err := textfile.Lines(data)
	if err != nil {
		return nil, err
	}
	data = []byte(strings.Join(lines, "\n"))
	if err := textfile.CheckUTF8(data); err != nil {
		return nil, err
	}
	return compare.Parse(data)
}

func writeChanges(out io.Writer, changes []compare.Change, notes []string, all bool) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	header, count := "FIGURE\tUNIT\tA\tB\tCHANGE\tB IS\n", map[compare.Verdict]int{}
	for _, c := range changes {
		if count[c.Verdict]++; c.Verdict == compare.Unchanged && !all {
			continue
		}
		change := "-"
		if a := loadgen.SpreadOf(c.A).Median; a != 0 && len(c.B) > 0 {
			change = fmt.Sprintf("%+.1f %%", 100*(loadgen.SpreadOf(c.B).Median/a-1))
		}
		fmt.Fprintf(w, "%s%s\t%s\t%s\t%s\t%s\t%s\n", header, escaped(c.Name), escaped(c.Unit), medianAndRange(c.A), medianAndRange(c.B), change, c.Verdict)
		header = ""
	}
	fmt.Fprintf(w, "%d better, %d worse, %d within the spread, %d not judged.\n", count[compare.Better], count[compare.Worse],
		count[compare.Unchanged], count[compare.TooFew]+count[compare.OnlyA]+count[compare.OnlyB])
	if count[compare.TooFew] > 0 {
		fmt.Fprintf(w, "A verdict takes %d samples a side; append more runs to each file.\n", compare.MinSamples)
	}
	for _, note := range notes {
		fmt.Fprintln(w, note)
	}
	return w.Flush()
}

// escaped keeps control characters in a file from reaching the terminal.
func escaped(s string) string {
	s = strconv.Quote(s)
	return s[1 : len(s)-1]
}

func medianAndRange(samples []float64) string {
	switch s := loadgen.SpreadOf(samples); len(samples) {
	case 0:
		return "-"
	case 1:
		return loadgen.Short(s.Median)
	default:
		return fmt.Sprintf("%s (%s to %s)", loadgen.Short(s.Median), loadgen.Short(s.Min), loadgen.Short(s.Max))
	}
}
