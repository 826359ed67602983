package loadgen

import (
	"fmt"
	"html/template"
	"io"

	"github.com/teralog/teralog/bench/internal/report"
)

// writePage writes a page about one run, for a person who was not there.
func writePage(w io.Writer, r *Result) error { return r.page().Write(w) }

func (r *Result) page() *report.Page {
	p := &report.Page{Title: "teralog bench " + r.Workload, Lead: r.Asked.Text() + ".", Command: r.Command,
		Facts: []report.Fact{{Name: "started", Value: r.Started}, {Name: "commit", Value: r.Commit}, {Name: "machine", Value: r.Machine.String()}}}
	p.Tiles = r.tiles()
	if r.GeneratorBound {
		p.Notices = append(p.Notices, "The generator was the bottleneck, so this is not the broker's limit: "+*r.GeneratorReason+".")
	}
	if taken := r.Significant(); taken != "" {
		p.Notices = append(p.Notices, "Host interference: "+taken+".")
	}
	if r.FirstError != nil {
		p.Notices = append(p.Notices, fmt.Sprintf("%s records were not acknowledged, the first: %s.", Thousands(r.Errors), *r.FirstError))
	}
	if r.Interrupted {
		p.Notices = append(p.Notices, "The run was interrupted; the figures are of the part that ran.")
	}
	p.Figures = r.figures()
	p.Figured = r.figured()
	if len(r.Intervals) > 1 {
		p.Details = append(p.Details, r.secondsTable())
	}
	return p
}

func (r *Result) tiles() []report.Tile {
	var ts []report.Tile
	if r.Records > 0 {
		ts = append(ts, report.Tile{Name: "throughput", Value: fmt.Sprintf("%.1f MB/s", r.MBPerSecond), Note: Thousands(int64(r.RecordsPerSecond)) + " records/s"})
	}
	if l := r.Latency; l != nil {
		ts = append(ts, report.Tile{Name: "latency P99", Value: latency(l.P99), Note: "P50 " + latency(l.P50) + ", P99.9 " + latency(l.P999)})
	}
	if r.BrokerCPUPerGB != nil {
		ts = append(ts, report.Tile{Name: "broker CPU", Value: fmt.Sprintf("%.3f s/GB", *r.BrokerCPUPerGB), Note: fmt.Sprintf("%.2f cores", *r.BrokerCores)})
	}
	if r.Bytes > 0 {
		ts = append(ts, report.Tile{Name: "client CPU", Value: fmt.Sprintf("%.3f s/GB", r.ClientCPUPerGB), Note: fmt.Sprintf("%.2f cores", r.ClientCores)})
	}
	return ts
}

func (r *Result) figures() (fs []report.Figure) {
	timed := false
	for _, i := range r.Intervals {
		timed = timed || i.Max > 0
	}
	if len(r.Intervals) > 1 {
		fs = append(fs, report.Figure{Title: "Throughput over time", Text: "MB of keys and values in each second.", Drawing: r.overTime("throughput over time", megabytes,
			report.Line{Name: "throughput", Points: r.points(func(i *Interval) float64 { return Over(float64(i.Bytes)/1e6, i.Seconds) })})})
	}
	if r.Latency != nil && r.Latency.P50 > 0 {
		fs = append(fs, report.Figure{Title: "Latency by percentile", Text: fmt.Sprintf("%s records were timed, the slowest took %s. Both axes are logarithmic.",
			Thousands(int64(r.Latency.Samples)), latency(r.Latency.Max)), Drawing: r.Latency.draw()})
	}
	if len(r.Intervals) > 1 && timed {
		fs = append(fs, report.Figure{Title: "Latency over time", Text: "Of the records timed in each second.", Drawing: r.LatencyOverTime()})
	}
	if len(r.Intervals) > 1 {
		fs = append(fs, report.Figure{Title: "CPU over time", Text: "Cores used by the broker and by the client.", Drawing: r.overTime("cores in use over time", cores,
			report.Line{Name: "broker", Points: r.points(func(i *Interval) float64 { return i.BrokerCPU })},
			report.Line{Name: "client", Points: r.points(func(i *Interval) float64 { return i.ClientCPU })})})
	}
	if len(r.Intervals) > 1 && r.Intervals[0].BrokerMemory > 0 {
		fs = append(fs, report.Figure{Title: "Broker memory over time", Text: "What is resident and not backed by files: the page cache is no part of it.", Drawing: r.MemoryOverTime()})
	}
	return fs
}

func megabytes(v float64) string { return report.Significant(v) + " MB/s" }
func cores(v float64) string     { return report.Significant(v) + " cores" }
func seconds(v float64) string   { return report.Significant(v) + " s" }

// Short writes a figure with as many digits as it deserves.
func Short(v float64) string {
	switch {
	case v == 0:
		return "0"
	case v >= 100:
		return fmt.Sprintf("%.0f", v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	case v >= 0.1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.3g", v)
}

// points returns a value of each interval, at its end. The glimpse in which a run's last
// answers come would be a cliff.
func (r *Result) points(value func(*Interval) float64) (ps []report.Point) {
	for n := range r.Intervals {
		if i := &r.Intervals[n]; n == 0 || i.Seconds > glimpse.Seconds() {
			ps = append(ps, report.Point{X: i.At, Y: value(i)})
		}
	}
	return ps
}

// overTime draws lines over the seconds of the run.
func (r *Result) overTime(name string, say func(float64) string, lines ...report.Line) template.HTML {
	high := 0.0
	for _, l := range lines {
		for _, p := range l.Points {
			high = max(high, p.Y)
		}
	}
	c := report.Chart{Name: name, X: r.timeAxis(), Y: report.Linear(high, say), Lines: lines, FormatY: say, FormatX: seconds}
	return c.Draw()
}

func (r *Result) timeAxis() report.Axis {
	a := report.Linear(r.Intervals[len(r.Intervals)-1].At/report.Headroom, seconds)
	a.High = r.Intervals[len(r.Intervals)-1].At
	for len(a.Ticks) > 1 && a.Ticks[len(a.Ticks)-1].At > a.High {
		a.Ticks = a.Ticks[:len(a.Ticks)-1]
	}
	return a
}

func (r *Result) MemoryOverTime() template.HTML {
	return r.overTime("broker memory over time", func(v float64) string { return report.Significant(v) + " MB" },
		report.Line{Name: "broker memory", Points: r.points(func(i *Interval) float64 { return float64(i.BrokerMemory) / 1e6 })})
}

func (r *Result) LatencyOverTime() template.HTML {
	lines := []report.Line{
		{Name: "P50", Points: r.points(func(i *Interval) float64 { return i.P50 })},
		{Name: "P99", Points: r.points(func(i *Interval) float64 { return i.P99 })},
		{Name: "slowest", Points: r.points(func(i *Interval) float64 { return i.Max })},
	}
	low, high := 0.0, 0.0
	for _, l := range lines {
		for _, p := range l.Points {
			if p.Y > 0 && (low == 0 || p.Y < low) {
				low = p.Y
			}
			high = max(high, p.Y)
		}
	}
	c := report.Chart{Name: "latency over time", X: r.timeAxis(), Y: report.Logarithmic(low, high, report.RoundLatency), Lines: lines, FormatY: latency, FormatX: seconds}
	return c.Draw()
}

// draw draws the percentiles, each nine taking the same room.
func (l *Latency) draw() template.HTML {
	x := report.Axis{Low: 0.5, High: 0.0001, Log: true} // the share that is slower
	of := map[float64]string{0.5: "50 %", 0.1: "90 %", 0.05: "95 %", 0.01: "99 %", 0.001: "99.9 %", 0.0001: "99.99 %"}
	for _, share := range []float64{0.5, 0.1, 0.01, 0.001, 0.0001} {
		x.Ticks = append(x.Ticks, report.Tick{At: share, Label: of[share]})
	}
	points := []report.Point{{X: 0.5, Y: l.P50}, {X: 0.05, Y: l.P95}, {X: 0.01, Y: l.P99}, {X: 0.001, Y: l.P999}, {X: 0.0001, Y: l.P9999}}
	c := report.Chart{Name: "latency by percentile", X: x, Y: report.Logarithmic(l.P50, max(l.P9999, l.P50), report.RoundLatency),
		Lines: []report.Line{{Points: points, Dots: true}}, FormatY: latency, FormatX: func(v float64) string { return of[v] }}
	return c.Draw()
}

// figured is every figure of the run in words.
func (r *Result) figured() (all []report.Fact) {
	add := func(name, format string, args ...any) {
		all = append(all, report.Fact{Name: name, Value: fmt.Sprintf(format, args...)})
	}
	optional := func(name, format string, v *float64) {
		if v != nil {
			add(name, format, *v)
		}
	}
	add("records", "%s in %.1f s", Thousands(r.Records), r.Seconds)
	if r.AskedRate != nil {
		add("target rate", "%s records/s", Thousands(*r.AskedRate))
	}
	add("rate", "%s records/s, %.1f MB/s", Thousands(int64(r.RecordsPerSecond)), r.MBPerSecond)
	for _, l := range []struct {
		name string
		*Latency
	}{{"latency", r.Latency}, {"latency of the acknowledgement", r.AckLatency}} {
		if l.Latency != nil {
			add(l.name, "mean %s, P50 %s, P95 %s, P99 %s, P99.9 %s, P99.99 %s, slowest %s", latency(l.Mean), latency(l.P50), latency(l.P95),
				latency(l.P99), latency(l.P999), latency(l.P9999), latency(l.Max))
		}
	}
	optional("broker CPU", "%.3f s/GB", r.BrokerCPUPerGB)
	optional("broker CPU per million records", "%.3f s", r.BrokerCPUPerMillion)
	optional("broker allocations per batch produced", "%.2f", r.BrokerAllocsPerBatch)
	optional("broker allocations per MiB fetched", "%.2f", r.BrokerAllocsPerMiB)
	optional("broker CPU spent in garbage collection", "%.2f %%", Percent(r.BrokerGCShare))
	if r.BrokerResidentBytes != nil {
		add("broker memory at the end", "%.1f MB", float64(*r.BrokerResidentBytes)/1e6)
	}
	add("client CPU", "%.3f s/GB", r.ClientCPUPerGB)
	add("client CPU per million records", "%.3f s", r.ClientCPUPerMillion)
	add("client allocations per record", "%.3f", r.ClientAllocsPerRecord)
	add("client CPU spent in garbage collection", "%.2f %%", 100*r.ClientGCShare)
	optional("time producers waited for window space", "%.1f %%", Percent(r.WaitedShare))
	if r.TailRecords > 0 || r.TailMissing > 0 {
		add("records read by tailing consumers", "%s, %s missing", Thousands(r.TailRecords), Thousands(r.TailMissing))
	}
	add("records not acknowledged", "%s", Thousands(r.Errors))
	return all
}

func (r *Result) secondsTable() report.Table {
	t := report.Table{Title: fmt.Sprintf("second by second, %d rows", len(r.Intervals)),
		Head: []string{"until", "records", "MB/s", "P50", "P99", "slowest", "broker cores", "client cores"}}
	for _, i := range r.Intervals {
		row := []string{seconds(i.At), Thousands(i.Records), Short(Over(float64(i.Bytes)/1e6, i.Seconds))}
		for _, us := range []float64{i.P50, i.P99, i.Max} {
			if i.Max == 0 {
				row = append(row, "")
			} else {
				row = append(row, latency(us))
			}
		}
		t.Rows = append(t.Rows, append(row, Short(i.BrokerCPU), Short(i.ClientCPU)))
	}
	return t
}
