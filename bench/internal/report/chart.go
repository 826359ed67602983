package report

import (
	"fmt"
	"html"
	"html/template"
	"math"
	"strconv"
	"strings"
)

// Charts are drawn as SVG in the units of a 720 by 240 box; colours come from
// the page's style sheet, so that they fit its light and its dark form.
const (
	chartWidth, chartHeight = 720.0, 240.0
	plotLeft, plotRight     = 80.0, 684.0
	plotTop, plotBottom     = 18.0, 208.0
	TextHeight              = 14.0 // above its base line
)

const (
	Headroom = 1.05 // an axis reaches so far beyond its greatest value
	tiny     = 1e-9 // less than what arithmetic loses
)

// An Axis maps values to 0 (its low end) to 1 (its high end). The low end may
// be the greater value.
type Axis struct {
	Low, High float64
	Log       bool
	Ticks     []Tick // ascending
}

type Tick struct {
	At    float64
	Label string
}

// Linear returns an axis from 0 that has room for high, with ticks at round
// numbers.
func Linear(high float64, format func(float64) string) Axis {
	if high *= Headroom; high <= 0 {
		high = 1 // nothing happened
	}
	step := math.Pow(10, math.Floor(math.Log10(high/5)))
	for _, times := range []float64{2, 5, 10} { // at most five steps, of 1, 2, 5 or 10
		if decade := math.Pow(10, math.Floor(math.Log10(high/5))); high/step > 5 {
			step = times * decade
		}
	}
	a := Axis{High: step * math.Ceil(high/step-tiny)}
	for n := 0.0; n*step <= a.High*(1+tiny); n++ {
		a.Ticks = append(a.Ticks, Tick{n * step, format(n * step)})
	}
	return a
}

// Logarithmic returns an axis of whole decades that has room for low to high,
// both more than 0.
func Logarithmic(low, high float64, format func(float64) string) Axis {
	first, last := math.Floor(math.Log10(low)+tiny), math.Ceil(math.Log10(high)-tiny)
	last = max(last, first+1)
	a := Axis{Low: math.Pow(10, first), High: math.Pow(10, last), Log: true}
	parts := []float64{1}
	if last-first <= 2 {
		parts = []float64{1, 2, 5}
	}
	for d := first; d <= last; d++ {
		for _, p := range parts {
			if v := p * math.Pow(10, d); v <= a.High*(1+tiny) {
				a.Ticks = append(a.Ticks, Tick{v, format(v)})
			}
		}
	}
	return a
}

// Place returns where v lies, held within the axis.
func (a Axis) Place(v float64) float64 {
	low, high := a.Low, a.High
	if a.Log {
		low, high, v = math.Log(low), math.Log(high), math.Log(max(v, min(a.Low, a.High)))
	}
	return min(max((v-low)/(high-low), 0), 1)
}

// A Line is one series of a chart.
type Line struct {
	Name   string
	Points []Point // ascending by x
	Dots   bool    // each point is marked and its value written beside it
}

type Point struct{ X, Y float64 }

// A Chart is lines over common axes.
type Chart struct {
	Name    string // for those who cannot see it
	X, Y    Axis
	Lines   []Line
	FormatY func(float64) string // a value of y in words
	FormatX func(float64) string // a value of x in words
}

// SVG is text under way.
type SVG struct{ strings.Builder }

func (s *SVG) Printf(format string, args ...any) { fmt.Fprintf(s, format, args...) }

// text writes words at a place; anchor is start, middle or end.
func (s *SVG) text(class, anchor string, x, y float64, words string) {
	s.Printf(`<text class="%s" text-anchor="%s" x="%s" y="%s">%s</text>`, class, anchor, Coord(x), Coord(y), html.EscapeString(words))
}

func (s *SVG) Rule(class string, x1, y1, x2, y2 float64) {
	s.Printf(`<line class="%s" x1="%s" y1="%s" x2="%s" y2="%s"/>`, class, Coord(x1), Coord(y1), Coord(x2), Coord(y2))
}

// Coord is a coordinate, to a tenth.
func Coord(v float64) string { return strconv.FormatFloat(math.Round(v*10)/10, 'f', -1, 64) }

func (s *SVG) HTML() template.HTML { return template.HTML(s.String()) }

func (c *Chart) across(v float64) float64 { return plotLeft + (plotRight-plotLeft)*c.X.Place(v) }
func (c *Chart) up(v float64) float64     { return plotBottom - (plotBottom-plotTop)*c.Y.Place(v) }

// Draw returns the chart with its legend, which a single line does not need.
func (c *Chart) Draw() template.HTML {
	var s SVG
	if len(c.Lines) > 1 {
		s.Printf(`<div class="legend">`)
		for i, l := range c.Lines {
			s.Printf(`<span><i class="s%d"></i>%s</span>`, i+1, html.EscapeString(l.Name))
		}
		s.Printf(`</div>`)
	}
	s.Printf(`<svg viewBox="0 0 %s %s" role="img" aria-label="%s">`, Coord(chartWidth), Coord(chartHeight), html.EscapeString(c.Name))
	for _, t := range c.Y.Ticks {
		y := c.up(t.At)
		s.Rule("grid", plotLeft, y, plotRight, y)
		s.text("tick", "end", plotLeft-8, y+4, t.Label)
	}
	for _, t := range c.X.Ticks {
		s.text("tick", "middle", c.across(t.At), plotBottom+20, t.Label)
	}
	for i, l := range c.Lines {
		c.drawLine(&s, i+1, l)
	}
	s.Printf(`</svg>`)
	return s.HTML()
}

func (c *Chart) drawLine(s *SVG, n int, l Line) {
	if len(l.Points) == 0 {
		return
	}
	s.Printf(`<polyline class="line s%d" points="`, n)
	for _, p := range l.Points {
		s.Printf("%s,%s ", Coord(c.across(p.X)), Coord(c.up(p.Y)))
	}
	s.Printf(`"/>`)
	for _, p := range l.Points {
		class := "spot"
		if l.Dots || len(l.Points) == 1 {
			class = "dot"
		}
		x, y := c.across(p.X), c.up(p.Y)
		// What the pointer rests on says its value.
		s.Printf(`<circle class="%s s%d" cx="%s" cy="%s" r="4"><title>%s</title></circle>`, class, n, Coord(x), Coord(y),
			html.EscapeString(strings.TrimSpace(l.Name+" "+c.FormatX(p.X)+": "+c.FormatY(p.Y))))
		if l.Dots {
			anchor := "end" // over a rising line
			if x == plotLeft {
				anchor = "start"
			}
			s.text("value", anchor, x, max(y-10, TextHeight), c.FormatY(p.Y))
		}
	}
}
