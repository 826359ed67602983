package timeline

import (
	"bytes"
	"fmt"
	"html"
	"math"
	"time"
)

// The plot's place in an SVG of 1000 by 250.
const left, width, top, height = 60.0, 910.0, 34.0, 190.0

const head = `<!doctype html><html lang="en"><meta charset="utf-8"><title>%[1]s</title>
<style>
body { font: 14px system-ui, sans-serif; max-width: 1000px; margin: 2em auto }
pre { white-space: pre-wrap } h2 { font-size: 16px; margin: 1.5em 0 .3em } span { white-space: nowrap }
text { font-size: 11px; fill: #555 } line { stroke: #ddd } rect { fill: #0000000d; stroke: #fff }
polyline { fill: none; stroke-width: 1.5 } polyline:hover { stroke-width: 4 }
</style><h1>%[1]s</h1><pre>%[2]s</pre>
`

// Page returns an HTML page with the summary, which is plain text, above the charts.
func (t *Timeline) Page(title, summary string) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	b := new(bytes.Buffer)
	fmt.Fprintf(b, head, html.EscapeString(title), html.EscapeString(summary))
	for _, latency := range []bool{true, false} {
		for _, c := range t.charts {
			if c.latency == latency {
				t.draw(b, c)
			}
		}
	}
	return b.Bytes()
}

func (t *Timeline) x(at time.Duration) float64 {
	return left + width*float64(at)/float64(max(t.end, 1))
}

func colour(line int) string { return fmt.Sprintf("hsl(%d 65%% 40%%)", (210+137*line)%360) }

func (t *Timeline) draw(b *bytes.Buffer, c *chart) {
	fmt.Fprintf(b, "<h2>%s</h2>\n", html.EscapeString(c.title))
	for i, l := range c.lines {
		fmt.Fprintf(b, `<span style="color:%s">■ %s</span> `, colour(i), html.EscapeString(l.name))
	}
	fmt.Fprintf(b, `<svg viewBox="0 0 1000 250" role="img" aria-label="%s">`, html.EscapeString(c.title))
	t.drawTime(b)
	ticks, y := c.axis()
	for _, v := range ticks {
		fmt.Fprintf(b, `<line x1="%v" x2="%v" y1="%.1f" y2="%.1[3]f"/>`, left, left+width, y(v))
		fmt.Fprintf(b, `<text x="%v" y="%.1f" text-anchor="end">%.7g</text>`, left-6, y(v)+4, v)
	}
	for i, l := range c.lines {
		fmt.Fprintf(b, `<polyline stroke="%s" points="`, colour(i))
		for _, p := range l.points {
			fmt.Fprintf(b, "%.1f,%.1f ", t.x(p.at), y(p.value))
		}
		fmt.Fprintf(b, "\"><title>%s</title></polyline>\n", html.EscapeString(l.name))
	}
	b.WriteString("</svg>\n")
}

// drawTime draws the time axis and the phases, whose labels alternate between two rows.
func (t *Timeline) drawTime(b *bytes.Buffer) {
	step := (t.end / 10).Truncate(time.Minute) + time.Minute
	for at := time.Duration(0); at <= t.end; at += step {
		fmt.Fprintf(b, `<text x="%.1f" y="%v" text-anchor="middle">%.0f min</text>`, t.x(at), top+height+18, at.Minutes())
	}
	row := 0.0
	for i, p := range t.phases {
		if p.name == "" {
			continue
		}
		to := t.end
		if i+1 < len(t.phases) {
			to = t.phases[i+1].from
		}
		fmt.Fprintf(b, `<rect x="%.1f" y="%v" width="%.1f" height="%v"/>`, t.x(p.from), top, max(3, t.x(to)-t.x(p.from)), height)
		fmt.Fprintf(b, `<text x="%.1f" y="%v">%s</text>`, t.x(p.from), top-6-14*row, html.EscapeString(p.name))
		row = 1 - row
	}
}

// axis returns round values that span the chart's, and the place of a value.
func (c *chart) axis() (ticks []float64, y func(float64) float64) {
	high := 2.0
	for _, l := range c.lines {
		for _, p := range l.points {
			high = max(high, p.value)
		}
	}
	if c.latency {
		decades := math.Ceil(math.Log10(high))
		for d := range int(decades) + 1 {
			ticks = append(ticks, math.Pow10(d))
		}
		return ticks, func(v float64) float64 { return top + height*(1-math.Log10(max(v, 1))/decades) }
	}
	unit := math.Pow(10, math.Floor(math.Log10(high/5)))
	step := unit * math.Ceil(high/5/unit)
	for n := range 6 {
		ticks = append(ticks, float64(n)*step)
	}
	return ticks, func(v float64) float64 { return top + height*(1-v/(5*step)) }
}
