//go:build linux

package suite

import (
	"fmt"
	"html/template"
	"strings"

	"github.com/teralog/teralog/bench/internal/loadgen"
)

// The types that the generated Row refers to.
type (
	Spread   = loadgen.Spread
	Interval = loadgen.Interval
)

// A course draws a figure over the seconds of a run.
type course func(*loadgen.Result) template.HTML

// text uses the wording of the tables. The constants are stable JSON values.
func (s Standing) text() string { return strings.Replace(string(s), "aim", "target", 1) }

// figureOf is one figure of a workload: how it is read from what either side
// measured, and what is asked of it.
type figureOf struct {
	name, unit    string
	higher        bool
	floor, target float64
	of            func(*outcome) *float64
	absolute      bool   // floor and target are of the figure itself; a baseline only says what the machine gives
	course        course // of a figure that a few seconds of a long run decide; nil: they are not kept
}

// row makes the row of a figure from what both sides of a trial measured, in
// turn; baselines is empty if there is none.
func (f *figureOf) row(section, workload, against string, baselines, engines []*outcome) Row {
	r := Row{Section: section, Workload: workload, Unit: f.unit, Higher: f.higher, Floor: f.floor, Aim: f.target, Standing: NotMeasured}
	if f.name != "" {
		r.Workload += ": " + f.name
	}
	var ls, es, ratios []float64
	for i, e := range engines {
		v := f.of(e)
		if v == nil {
			continue
		}
		p := Pair{Engine: *v}
		if f.course != nil {
			p.Intervals = e.Intervals
		}
		if i < len(baselines) {
			p.Limit = f.of(baselines[i])
			switch {
			case p.Limit != nil && *p.Limit != 0:
				ls, ratios = append(ls, *p.Limit), append(ratios, *v / *p.Limit)
			case !f.absolute:
				continue
			}
		}
		es, r.Pairs = append(es, *v), append(r.Pairs, p)
		r.Command = e.Command
		if e.GeneratorBound {
			r.Why = "the generator was the bottleneck: " + *e.GeneratorReason
		}
	}
	if len(es) == 0 {
		if r.Why == "" {
			r.Why = "the figure could not be read"
		}
		return r
	}
	spread := loadgen.SpreadOf(es)
	median := spread.Median
	r.Engine = &median
	if len(ratios) > 0 {
		baseline := loadgen.SpreadOf(ls).Median
		of := loadgen.SpreadOf(ratios)
		r.Against, r.Limit, r.Ratio = against, &baseline, &of.Median
		if !f.absolute {
			spread = of
		}
	}
	r.Spread = &spread
	r.Standing = standing(r.Spread.Median, r.Floor, r.Aim, r.Higher)
	if r.Standing != BelowFloor {
		return r
	}
	if f.absolute && r.Limit != nil && standing(*r.Limit, r.Floor, r.Aim, r.Higher) == BelowFloor {
		r.Why = "so is the baseline"
	}
	if loadgen.Short(r.Spread.Median) == loadgen.Short(r.Floor) {
		r.Why = strings.TrimSuffix(fmt.Sprintf("%.5g before rounding; %s", r.Spread.Median, r.Why), "; ")
	}
	if taken := takenOf(engines); taken != "" {
		r.Why = strings.TrimPrefix(r.Why+"; "+taken, "; ")
	}
	return r
}

// takenOf says what the machine took during all runs together.
func takenOf(runs []*outcome) string {
	var all loadgen.Result
	for _, o := range runs {
		all.Seconds += o.Seconds
		all.Taken.Stolen += o.Taken.Stolen
		all.Taken.Reclaimed += o.Taken.Reclaimed
	}
	return all.Significant()
}

// standing compares a figure with what is asked, bounds inclusive.
func standing(v, floor, target float64, higher bool) Standing {
	if !higher {
		v, floor, target = -v, -floor, -target
	}
	switch {
	case v >= target:
		return MeetsAim
	case v >= floor:
		return MeetsFloor
	}
	return BelowFloor
}

// spreadText writes the ends of what was measured.
func (r *Row) spreadText() string {
	if r.Spread == nil || len(r.Pairs) < 2 {
		return ""
	}
	return loadgen.Short(r.Spread.Min) + " to " + loadgen.Short(r.Spread.Max)
}

// orNone writes a figure, or that there is none.
func orNone(v *float64) string {
	if v == nil {
		return "–"
	}
	return loadgen.Short(*v)
}

// markdown writes rows as tables, one a section, which read well as plain text
// too. They are for users, so they leave out floors and targets.
func markdown(b *strings.Builder, rows []Row) {
	for i := range rows {
		r := &rows[i]
		if i == 0 || rows[i-1].Section != r.Section {
			fmt.Fprintf(b, "\n### %s\n\n| workload | unit | baseline | Teralog | ratio | spread |\n|---|---|---:|---:|---:|---|\n", r.Section)
		}
		spread := r.spreadText()
		if r.Why != "" {
			spread = strings.TrimSpace(spread + " (" + r.Why + ")")
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s | %s |\n", cell(r.Workload), r.Unit, orNone(r.Limit), orNone(r.Engine), orNone(r.Ratio), cell(spread))
	}
}

// cell keeps text from ending its cell.
func cell(s string) string { return strings.NewReplacer("|", "\\|", "\n", " ").Replace(s) }

// between puts text between the two marker lines of a document, in place of
// what stood there.
func between(document, begin, end, text string) (string, error) {
	from := strings.Index(document, begin)
	if from < 0 {
		return "", fmt.Errorf("there is no line %s", begin)
	}
	from += len(begin)
	n := strings.Index(document[from:], end)
	if n < 0 {
		return "", fmt.Errorf("there is no line %s after %s", end, begin)
	}
	return document[:from] + "\n" + text + document[from+n:], nil
}
