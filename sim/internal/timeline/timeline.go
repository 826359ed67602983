package timeline

import (
	"slices"
	"sync"
	"time"
)

// A Timeline is charts over a common time axis. Times count from the start of the run.
// The zero value is empty, and its methods may be called concurrently.
type Timeline struct {
	mu     sync.Mutex
	charts []*chart
	phases []phase
	end    time.Duration
}

type phase struct {
	name string
	from time.Duration
}

type chart struct {
	title   string
	lines   []*line
	latency bool            // it has a logarithmic axis
	window  []time.Duration // latencies since the last CloseWindow
}

type line struct {
	name   string
	points []point
}

type point struct {
	at    time.Duration
	value float64
}

// Begin starts a phase, which lasts until the next. One without a name is not marked.
func (t *Timeline) Begin(name string, at time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.phases = append(t.phases, phase{name, at})
	t.end = max(t.end, at)
}

// Add appends a value to a line of the chart with that title.
func (t *Timeline) Add(title, line string, at time.Duration, value float64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.chart(title).add(line, point{at, value})
	t.end = max(t.end, at)
}

// Observe adds a latency to the current window of the chart with that title.
func (t *Timeline) Observe(title string, latency time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.chart(title)
	c.latency = true
	c.window = append(c.window, latency)
}

// CloseWindow charts the percentiles of the observed latencies in ms, and returns the P99s by title.
func (t *Timeline) CloseWindow(at time.Duration) map[string]time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	p99 := map[string]time.Duration{}
	for _, c := range t.charts {
		w := c.window
		if len(w) == 0 {
			continue
		}
		slices.Sort(w)
		p99[c.title] = w[len(w)*99/100]
		c.add("P50", point{at, w[len(w)/2].Seconds() * 1000})
		c.add("P99", point{at, p99[c.title].Seconds() * 1000})
		c.add("max", point{at, w[len(w)-1].Seconds() * 1000})
		c.window = w[:0]
	}
	t.end = max(t.end, at)
	return p99
}

func (t *Timeline) chart(title string) *chart {
	for _, c := range t.charts {
		if c.title == title {
			return c
		}
	}
	c := &chart{title: title}
	t.charts = append(t.charts, c)
	return c
}

func (c *chart) add(name string, p point) {
	for _, l := range c.lines {
		if l.name == name {
			l.points = append(l.points, p)
			return
		}
	}
	c.lines = append(c.lines, &line{name, []point{p}})
}
