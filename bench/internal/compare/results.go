package compare

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
)

// Results are the samples in one file.
type Results struct {
	figures  []*figure // in order of appearance
	byKey    map[key]*figure
	machine  machine
	loads    map[string]string // settings, by workload
	bySecond bool
}

type key struct{ name, unit string }

type figure struct {
	key
	higher  bool // is better
	samples []float64
}

type machine struct {
	CPU   string
	Cores float64 // some tools rewrite 2 as 2.0
}

// A report is the JSON output of any benchmark. Values that were not measured are nil.
type report struct {
	Machine machine
	run

	Rows []struct { // of the suite
		Section, Workload, Unit string
		Higher                  bool `json:"higher_is_better"`
		Pairs                   []struct{ Engine *float64 }
	}
	Limits []struct {
		Group, Name, Unit string
		Rounds            []*float64
	}
	Figures []struct { // of benchmarks with targets
		Name, Unit string
		Value      *float64
		Target     float64
		Met        bool
	}
}

// Parse reads reports that follow each other or form an array. Repeated reports
// add samples to the same figures.
func Parse(text []byte) (*Results, error) {
	reports, err := decode(text)
	if err != nil {
		return nil, err
	}
	r := &Results{byKey: map[key]*figure{}, loads: map[string]string{}}
	for i := range reports {
		if err := r.addReport(&reports[i], len(reports) == 1); err != nil {
			return nil, fmt.Errorf("report %d: %w", i+1, err)
		}
	}
	if len(r.figures) == 0 {
		return nil, errNoResults
	}
	return r, nil
}

var errNoResults = errors.New("no results; expected the output of teralog bench WORKLOAD -o json")

func decode(text []byte) (reports []report, err error) {
	for d := json.NewDecoder(bytes.NewReader(text)); ; {
		rest := bytes.TrimLeft(text[d.InputOffset():], " \t\r\n")
		next := make([]report, 1)
		if bytes.HasPrefix(rest, []byte("[")) {
			err = d.Decode(&next)
		} else {
			err = d.Decode(&next[0])
		}
		if err == io.EOF {
			return reports, nil
		}
		if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			err = fmt.Errorf("unexpected %s in field %q", wrong.Value, wrong.Field)
		}
		if err != nil {
			line := 1 + bytes.Count(text[:len(text)-len(rest)], []byte("\n"))
			return nil, fmt.Errorf("the text from line %d on is not the output of teralog bench -o json: %w", line, err)
		}
		reports = append(reports, next...)
	}
}

func (r *Results) addReport(d *report, alone bool) error {
	r.machine = d.Machine
	if d.Workload != "" {
		return r.addRun(&d.run, alone)
	}
	if len(d.Rows)+len(d.Limits)+len(d.Figures) == 0 {
		return errNoResults
	}
	for _, row := range d.Rows {
		for _, p := range row.Pairs {
			r.add(row.Section+", "+row.Workload, row.Unit, row.Higher, p.Engine)
		}
	}
	for _, row := range d.Limits {
		for _, v := range row.Rounds {
			r.add(row.Group+", "+row.Name, row.Unit, row.Unit == "MB/s", v)
		}
	}
	for _, f := range d.Figures {
		if f.Value != nil {
			r.add(f.Name, f.Unit, f.Met && *f.Value > f.Target || !f.Met && *f.Value < f.Target, f.Value)
		}
	}
	return nil
}

func (r *Results) add(name, unit string, higher bool, sample *float64) {
	if sample == nil {
		return
	}
	f := r.byKey[key{name, unit}]
	if f == nil {
		f = &figure{key: key{name, unit}}
		r.figures, r.byKey[f.key] = append(r.figures, f), f
	}
	f.higher, f.samples = f.higher || higher, append(f.samples, *sample)
}
