package metrics

import (
	"io"
	"math"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/teralog/teralog/mem"
)

// A Kind is a Prometheus metric type.
type Kind string

// The metric types.
const (
	Counter   Kind = "counter"
	Gauge     Kind = "gauge"
	Histogram Kind = "histogram"
)

// ChunkBytes is how much a Writer buffers. A broker with 10,000 partitions has
// megabytes of metrics.
const ChunkBytes = 32 << 10

// A Writer streams metrics in the Prometheus text format 0.0.4.
type Writer struct {
	// Declared, if set, is called for each metric. The manual is generated that way.
	Declared func(name string, kind Kind, help string, labels []string)

	out    io.Writer
	buf    []byte
	family string
	labels []string // names, of the current family
	err    error    // the first write error; nothing is written after it
}

// NewWriter returns a writer to out. The caller must call Flush at the end.
func NewWriter(out io.Writer) *Writer {
	return &Writer{out: out, buf: make([]byte, 0, ChunkBytes+4<<10)}
}

// Counter writes a counter without labels.
func (w *Writer) Counter(name, help string, v float64) {
	w.Family(name, Counter, help)
	w.Sample(v)
}

// Gauge writes a gauge without labels.
func (w *Writer) Gauge(name, help string, v float64) {
	w.Family(name, Gauge, help)
	w.Sample(v)
}

// Family begins a metric, to which the following samples belong, and names its
// labels. Call it even if there are no samples.
func (w *Writer) Family(name string, kind Kind, help string, labels ...string) {
	if w.Declared != nil {
		w.Declared(name, kind, help, labels)
	}
	w.family, w.labels = name, append(w.labels[:0], labels...)
	if kind == Histogram {
		w.labels = append(w.labels, "le")
	}
	w.text("# HELP ", name, " ")
	w.escape(help, false)
	w.text("\n# TYPE ", name, " ", string(kind), "\n")
}

// Sample writes one sample with a value for each label. NaN means unknown and is omitted.
func (w *Writer) Sample(v float64, labels ...string) {
	if !math.IsNaN(v) {
		w.line("", v, labels)
	}
}

// Histogram writes the buckets, sum and count of l, in seconds.
func (w *Writer) Histogram(l *mem.Latency, labels ...string) {
	counts, sum := l.Read()
	bucket := append(slices.Clip(labels), "")
	total := int64(0)
	for i, n := range counts {
		total += n
		bucket[len(bucket)-1] = bucketBounds[i]
		w.line("_bucket", float64(total), bucket)
	}
	w.line("_sum", sum.Seconds(), labels)
	w.line("_count", float64(total), labels)
}

var bucketBounds = func() (texts []string) {
	for _, d := range mem.LatencyBounds {
		texts = append(texts, strconv.FormatFloat(float64(d)/float64(time.Second), 'g', -1, 64))
	}
	return append(texts, "+Inf")
}()

// Flush writes what is buffered and returns the first write error.
func (w *Writer) Flush() error {
	if w.err == nil {
		_, w.err = w.out.Write(w.buf)
	}
	w.buf = w.buf[:0]
	return w.err
}

// Bool returns the sample value of a condition.
func Bool(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func (w *Writer) line(suffix string, v float64, labels []string) {
	w.text(w.family, suffix)
	before, after := "{", " "
	for i, value := range labels {
		w.text(before, w.labels[i], `="`)
		w.escape(value, true)
		before, after = `",`, `"} `
	}
	w.text(after)
	if v == math.Trunc(v) && math.Abs(v) < 1<<63 {
		w.buf = strconv.AppendInt(w.buf, int64(v), 10)
	} else {
		w.buf = strconv.AppendFloat(w.buf, v, 'g', -1, 64)
	}
	w.text("\n")
	if len(w.buf) >= ChunkBytes {
		w.Flush()
	}
}

func (w *Writer) text(parts ...string) {
	for _, s := range parts {
		w.buf = append(w.buf, s...)
	}
}

// escape also replaces invalid UTF-8, which would fail the whole scrape.
func (w *Writer) escape(s string, quoted bool) {
	for _, r := range s {
		switch {
		case r == '\n':
			w.text(`\n`)
		case r == '\\', r == '"' && quoted:
			w.buf = append(w.buf, '\\', byte(r))
		default:
			w.buf = utf8.AppendRune(w.buf, r)
		}
	}
}
