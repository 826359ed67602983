//go:build linux

package suite

import (
	"context"
	"errors"
	"fmt"
	"html/template"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/bench/internal/report"
)

// A suiteReport is what a suite found.
type suiteReport struct {
	Started string          `json:"started"` // RFC 3339, UTC
	Command string          `json:"command"`
	Commit  string          `json:"commit"`
	Machine loadgen.Machine `json:"machine"`
	Warm    bool            `json:"warm_memory"`
	Seconds float64         `json:"seconds"`
	Long    bool            `json:"long"`
	Quick   bool            `json:"quick"`
	Rows    []Row           `json:"rows"`

	courses  map[int]course // by index in Rows
	failures []error        // of trials that could not be run, or whose result was wrong
}

// add makes a row of each figure of a series.
func (r *suiteReport) add(x *series) {
	if r.courses == nil {
		r.courses = map[int]course{}
	}
	for _, f := range x.figures {
		row := f.row(x.section, x.name, x.against, x.baselines, x.engines)
		if x.err != nil {
			row.Why = x.err.Error()
		}
		if r.Quick && row.Engine != nil {
			row.Standing = NotJudged
		}
		r.courses[len(r.Rows)] = f.course
		r.Rows = append(r.Rows, row)
	}
	if x.err != nil {
		r.failures = append(r.failures, fmt.Errorf("%s: %w", x.name, x.err))
	}
}

// where describes the machine as the suite had it.
func (r *suiteReport) where() string {
	if r.Warm {
		return r.Machine.String() + ", free memory kept warm"
	}
	return r.Machine.String()
}

// err is what ends the command with 1: never that something was slow.
func (r *suiteReport) err() error {
	if len(r.failures) == 0 {
		return nil
	}
	return fmt.Errorf("%s failed:\n%w", loadgen.Plural(len(r.failures), "workload"), errors.Join(r.failures...))
}

// write prints the report and writes the files that were asked for.
func (s *suite) write(r *suiteReport, out io.Writer) error {
	encode := func(w io.Writer) error { return loadgen.WriteJSON(w, r) }
	var errs []error
	if s.format == "json" {
		errs = append(errs, encode(out))
	} else {
		r.table(out)
	}
	if s.json != "" {
		errs = append(errs, loadgen.WriteFile(s.json, encode))
	}
	if s.html != "" {
		errs = append(errs, loadgen.WriteFile(s.html, r.page().Write))
	}
	if s.markdown != "" {
		text, err := s.document(r.markdown())
		if err == nil {
			err = os.WriteFile(s.markdown, []byte(text), 0o644)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (r *suiteReport) table(out io.Writer) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "WORKLOAD\tUNIT\tBASELINE\tTERALOG\tRATIO\tSPREAD\tFLOOR\tTARGET\t")
	for i := range r.Rows {
		row := &r.Rows[i]
		if i == 0 || r.Rows[i-1].Section != row.Section {
			fmt.Fprintf(w, "%s\t\t\t\t\t\t\t\t\n", strings.ToUpper(row.Section))
		}
		says := row.Standing.text()
		if row.Why != "" {
			says += ": " + row.Why
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", row.Workload, row.Unit, orNone(row.Limit), orNone(row.Engine), orNone(row.Ratio),
			row.spreadText(), loadgen.Short(row.Floor), loadgen.Short(row.Aim), says)
	}
	w.Flush()
	fmt.Fprintf(out, "%s\n", r.summary())
}

// summary counts the standings in one sentence.
func (r *suiteReport) summary() string {
	n := map[Standing]int{}
	for _, row := range r.Rows {
		n[row.Standing]++
	}
	var parts []string
	for _, s := range []struct {
		standing Standing
		does     string
	}{{MeetsAim, "at the target or better"}, {MeetsFloor, "between floor and target"}, {BelowFloor, "below the floor"}, {NotMeasured, "not measured"}, {NotJudged, "not judged"}} {
		if n[s.standing] > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", n[s.standing], s.does))
		}
	}
	return fmt.Sprintf("%s: %s.", loadgen.Plural(len(r.Rows), "figure"), strings.Join(parts, ", "))
}

// markdown is the tables as they stand in a document.
func (r *suiteReport) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "\nMeasured %s in %.0f minutes by `%s` at commit %s on %s.\n", r.Started, r.Seconds/60, r.Command, r.Commit, r.where())
	b.WriteString("Figures are medians. A ratio is Teralog over the baseline, each measured right after the other; the spread is of that ratio,\n" +
		"or of the figure itself where there is no baseline. MB are 10^6 bytes.\n")
	markdown(&b, r.Rows)
	b.WriteString("\n")
	return b.String()
}

func (r *suiteReport) page() *report.Page {
	p := &report.Page{Title: "Teralog beside the baselines of its machine", Command: r.Command,
		Lead: "Each workload beside the smallest program that does the unavoidable work, measured in turn on the same machine. " +
			"Floor is what must be reached, target what should be. " + r.summary(),
		Facts: []report.Fact{{Name: "started", Value: r.Started}, {Name: "took", Value: fmt.Sprintf("%.1f minutes", r.Seconds/60)}, {Name: "commit", Value: r.Commit}, {Name: "machine", Value: r.where()}}}
	if r.Quick {
		p.Notices = append(p.Notices, "This was a smoke test: everything was made small, and the figures say nothing about speed.")
	}
	for _, f := range r.failures {
		p.Notices = append(p.Notices, "Failed: "+f.Error())
	}
	for i := range r.Rows {
		row := &r.Rows[i]
		if i == 0 || r.Rows[i-1].Section != row.Section {
			p.Groups = append(p.Groups, report.Group{Title: row.Section})
		}
		g := &p.Groups[len(p.Groups)-1]
		g.Rows = append(g.Rows, report.Row{Workload: row.Workload, Unit: row.Unit, Standing: row.Standing.text(), Why: row.Why, Higher: row.Higher,
			Baseline: orNone(row.Limit), Engine: orNone(row.Engine), Ratio: orNone(row.Ratio), Spread: row.spreadText(),
			Floor: loadgen.Short(row.Floor), Target: loadgen.Short(row.Aim), Class: row.Standing.class(), Drawing: row.draw()})
		p.Details = append(p.Details, row.details(r.courses[i]))
	}
	return p
}

// class is the style of a standing.
func (s Standing) class() string {
	switch s {
	case MeetsAim:
		return "met"
	case MeetsFloor:
		return "fair"
	case BelowFloor:
		return "short"
	}
	return "none"
}

// details is every pair of a row.
func (r *Row) details(draw course) report.Table {
	t := report.Table{Title: r.Section + ", " + r.Workload, Command: r.Command, Head: []string{"pair", "baseline, " + r.Unit, "Teralog, " + r.Unit, "ratio"}}
	if r.Against != "" {
		t.Text = "The baseline: " + r.Against + "."
	}
	if r.Why != "" {
		t.Text = strings.TrimSpace(t.Text + " Note: " + r.Why + ".")
	}
	for i, p := range r.Pairs {
		row := []string{fmt.Sprint(i + 1), orNone(p.Limit), loadgen.Short(p.Engine), "–"}
		if p.Limit != nil {
			row[3] = loadgen.Short(loadgen.Over(p.Engine, *p.Limit))
		}
		t.Rows = append(t.Rows, row)
		if len(p.Intervals) > 1 {
			t.Figures = append(t.Figures, report.Figure{Title: fmt.Sprintf("Teralog in pair %d, second by second:", i+1), Drawing: draw(&loadgen.Result{Intervals: p.Intervals})})
		}
	}
	return t
}

// The bar of a row, in the units of its own box.
const (
	barWidth, barHeight = 220.0, 26.0
	barTop, barDepth    = 7.0, 12.0
)

// draw draws the median as a bar with the ends of its spread, and floor and target
// as marks across it. A figure far beyond what is asked is cut off.
func (r *Row) draw() template.HTML {
	if r.Spread == nil {
		return ""
	}
	mark := max(r.Floor, r.Aim)
	a := report.Axis{High: min(max(mark, r.Spread.Max)*1.08, 2*mark)}
	at := func(v float64) float64 { return 1 + (barWidth-2)*a.Place(v) }
	var s report.SVG
	s.Printf(`<svg viewBox="0 0 %s %s" role="img" aria-label="%s">`, report.Coord(barWidth), report.Coord(barHeight), template.HTMLEscapeString(r.words()))
	s.Printf(`<title>%s</title>`, template.HTMLEscapeString(r.words()))
	s.Printf(`<rect class="score %s" x="1" y="%s" width="%s" height="%s" rx="2"/>`, r.Standing.class(), report.Coord(barTop), report.Coord(max(at(r.Spread.Median)-1, 1)), report.Coord(barDepth))
	if r.Spread.Max > r.Spread.Min {
		s.Rule("range", at(r.Spread.Min), barTop+barDepth/2, at(r.Spread.Max), barTop+barDepth/2)
	}
	s.Rule("floor", at(r.Floor), 1, at(r.Floor), barHeight-1)
	s.Rule("target", at(r.Aim), 1, at(r.Aim), barHeight-1)
	s.Printf(`</svg>`)
	return s.HTML()
}

// words is what the bar shows.
func (r *Row) words() string {
	return fmt.Sprintf("%s, between %s and %s; floor %s, target %s", loadgen.Short(r.Spread.Median), loadgen.Short(r.Spread.Min), loadgen.Short(r.Spread.Max), loadgen.Short(r.Floor), loadgen.Short(r.Aim))
}

// check has a load verified while its broker is killed: part of the smoke form.
func (s *suite) check(ctx context.Context) error {
	_, err := runChild(ctx, "verify", "--records", "200000", "--kill-broker", "--kill-every", "500ms", "--data-dir", s.dir)
	return err
}
