package measure

import (
	"fmt"
	"slices"
	"strings"
)

// A Report collects the samples of a comparison. A setup is a system with its client, and a column of the table.
type Report struct {
	Command string   `json:"command"`
	Machine Machine  `json:"machine"`
	Setups  []string `json:"setups"`
	Figures []Figure `json:"figures"`
	Notes   []string `json:"notes"`
}

// A Figure is a row of the table.
type Figure struct {
	Name    string               `json:"name"`
	Samples map[string][]float64 `json:"samples"` // by setup, one per round
}

func (r *Report) figure(name string) Figure {
	i := slices.IndexFunc(r.Figures, func(f Figure) bool { return f.Name == name })
	if i < 0 {
		i, r.Figures = len(r.Figures), append(r.Figures, Figure{name, map[string][]float64{}})
	}
	return r.Figures[i]
}

// Samples returns a setup's values of a figure, oldest first.
func (r *Report) Samples(name, setup string) []float64 { return r.figure(name).Samples[setup] }

// Add records one round's value. Figures and setups keep the order of their first value.
func (r *Report) Add(name, setup string, value float64) {
	if !slices.Contains(r.Setups, setup) {
		r.Setups = append(r.Setups, setup)
	}
	r.figure(name).Samples[setup] = append(r.Samples(name, setup), value)
}

// AddRatio records a setup's newest value of a figure, divided by the baseline's, under the name ratio.
func (r *Report) AddRatio(ratio, name, setup, baseline string) {
	values, baselines := r.Samples(name, setup), r.Samples(name, baseline)
	r.Add(ratio, setup, values[len(values)-1]/baselines[len(baselines)-1])
}

// Markdown shows each figure's median and range.
func (r *Report) Markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "`%s` on %v\n\n| Figure | %s |\n|---|%s\n", r.Command, r.Machine, strings.Join(r.Setups, " | "), strings.Repeat("---:|", len(r.Setups)))
	for _, f := range r.Figures {
		fmt.Fprintf(&b, "| %s |", f.Name)
		for _, setup := range r.Setups {
			if s := f.Samples[setup]; len(s) > 0 {
				fmt.Fprintf(&b, " %s%s", Short(Median(s)), Within(slices.Min(s), slices.Max(s)))
			}
			b.WriteString(" |")
		}
		b.WriteString("\n")
	}
	return b.String() + "\n" + strings.Join(r.Notes, " ") + "\n"
}
