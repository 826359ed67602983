//go:build linux

package suite

import (
	"fmt"
	"html/template"
	"strings"

	"github.com/teralog/teralog/bench/internal/loadgen"
)

// A Row is one figure of one workload beside the baseline of the machine, or
// beside the workload that it is compared with.
type Row struct {
	Section  string `json:"section"`
	Workload string `json:"workload"` // what was done, and which figure of it this is
	Unit     string `json:"unit"`     // of baseline and engine, and of floor and target if there is no baseline
	Higher   bool   `json:"higher_is_better"`

	Limit  *float64        `json:"limit"`  // median; null: the figure stands for itself
	Engine *float64        `json:"engine"` // median; null: not measured
	Ratio  *float64        `json:"ratio"`  // median over the pairs of engine over baseline
	Spread *loadgen.Spread `json:"spread"` // of what floor and target are of
	Floor  float64         `json:"floor"`  // of the ratio; without a baseline, and of a time that must be kept, of the engine
	Aim    float64         `json:"aim"`

	Against  string   `json:"against"`  // what the baseline is
	Standing Standing `json:"standing"` // of the median
	Why      string   `json:"why"`      // it was not measured, or what to mind
	Pairs    []Pair   `json:"pairs"`    // as they were measured, in turn
	Command  string   `json:"command"`  // of the engine

	course course // of its figure
}

// A Pair is what one turn measured.
type Pair struct {
	Limit     *float64           `json:"limit"`
	Engine    float64            `json:"engine"`
	Intervals []loadgen.Interval `json:"intervals,omitempty"` // of the engine, where the figure has a course
}

// A course draws a figure over the seconds of a run.
type course func(*loadgen.Result) template.HTML

// A Standing says how a figure does against floor and target.
type Standing string

// The standings.
const (
	MeetsAim    Standing = "meets aim"
	MeetsFloor  Standing = "meets floor"
	BelowFloor  Standing = "below floor"
	NotMeasured Standing = "not measured"
	NotJudged   Standing = "not judged" // so little was done that it says nothing
)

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
	r := Row{Section: section, Workload: workload, Unit: f.unit, Higher: f.higher, Floor: f.floor, Aim: f.target, Standing: NotMeasured, course: f.course}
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
// too.
func markdown(b *strings.Builder, rows []Row) {
	for i := range rows {
		r := &rows[i]
		if i == 0 || rows[i-1].Section != r.Section {
			fmt.Fprintf(b, "\n### %s\n\n| workload | unit | baseline | Teralog | ratio | spread | floor | target | |\n|---|---|---:|---:|---:|---|---:|---:|---|\n", r.Section)
		}
		says := r.Standing.text()
		if r.Why != "" {
			says += ": " + r.Why
		}
		fmt.Fprintf(b, "| %s | %s | %s | %s | %s | %s | %s | %s | %s |\n", cell(r.Workload), r.Unit, orNone(r.Limit), orNone(r.Engine), orNone(r.Ratio),
			r.spreadText(), loadgen.Short(r.Floor), loadgen.Short(r.Aim), cell(says))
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
