package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/teralog/teralog/bench/peers/measure"
)

type report struct {
	Command string          `json:"command"`
	Machine measure.Machine `json:"machine"`
	Setups  []string        `json:"setups"`
	Figures []figure        `json:"figures"`
	Notes   []string        `json:"notes"`
}

type figure struct {
	Name    string               `json:"name"`
	Samples map[string][]float64 `json:"samples"` // by setup, one per round
}

func (r *report) figure(name string) figure {
	i := slices.IndexFunc(r.Figures, func(f figure) bool { return f.Name == name })
	if i < 0 {
		i, r.Figures = len(r.Figures), append(r.Figures, figure{name, map[string][]float64{}})
	}
	return r.Figures[i]
}

func (r *report) samples(name, setup string) []float64 { return r.figure(name).Samples[setup] }

func (r *report) add(name, setup string, value float64) {
	if !slices.Contains(r.Setups, setup) {
		r.Setups = append(r.Setups, setup)
	}
	r.figure(name).Samples[setup] = append(r.samples(name, setup), value)
}

// markdown shows each figure's median and range.
func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "`%s` on %v\n\n| Figure | %s |\n|---|%s\n", r.Command, r.Machine, strings.Join(r.Setups, " | "), strings.Repeat("---:|", len(r.Setups)))
	for _, f := range r.Figures {
		fmt.Fprintf(&b, "| %s |", f.Name)
		for _, setup := range r.Setups {
			if s := f.Samples[setup]; len(s) > 0 {
				fmt.Fprintf(&b, " %s%s", measure.Short(measure.Median(s)), measure.Within(slices.Min(s), slices.Max(s)))
			}
			b.WriteString(" |")
		}
		b.WriteString("\n")
	}
	return b.String() + "\n" + strings.Join(r.Notes, " ") + "\n"
}
