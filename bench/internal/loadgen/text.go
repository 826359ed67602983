package loadgen

import (
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/teralog/teralog/internal/text/units"
)

func decimal(v float64) string { return strconv.FormatFloat(v, 'f', 3, 64) }

// Thousands writes n with a comma between each three digits.
func Thousands(n int64) string {
	s := strconv.FormatInt(n, 10)
	for i := len(s) - 3; i > 0 && s[i-1] != '-'; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// latency writes microseconds in the unit that reads best.
func latency(us float64) string {
	switch {
	case us < 1000:
		return fmt.Sprintf("%.0f µs", us)
	case us < 1e6:
		return fmt.Sprintf("%.2f ms", us/1e3)
	}
	return fmt.Sprintf("%.2f s", us/1e6)
}

// text is the result for a person.
func (r *Result) text() string {
	var b strings.Builder
	line := func(name, format string, args ...any) {
		fmt.Fprintf(&b, "%-12s %s\n", name, fmt.Sprintf(format, args...))
	}
	if r.Idle != nil {
		line("machine", "%v", r.Machine)
		r.Idle.text(line)
		return b.String()
	}
	line(r.Workload, "%s", r.Asked.Text())
	line("machine", "%v", r.Machine)
	line("records", "%s in %.1f s", Thousands(r.Records), r.Seconds)
	rate := fmt.Sprintf("%s records/s   %.1f MB/s", Thousands(int64(r.RecordsPerSecond)), r.MBPerSecond)
	if r.AskedRate != nil && r.SentRate != nil {
		rate += fmt.Sprintf("   (asked: %s records/s, sent %s)", Thousands(*r.AskedRate), Thousands(int64(*r.SentRate)))
	}
	line("rate", "%s", rate)
	if r.Latency != nil {
		line("latency", "%s", r.Latency.Text())
	}
	if r.AckLatency != nil {
		line("  of the ack", "%s", r.AckLatency.Text())
	}
	r.costs(line)
	if taken := r.Significant(); taken != "" {
		line("taken", "%s", taken)
	}
	if r.TailRecords > 0 || r.TailMissing > 0 {
		line("tails", "%s records read, %s missing", Thousands(r.TailRecords), Thousands(r.TailMissing))
	}
	if r.Backlog != nil {
		r.Backlog.text(line)
	}
	if r.FirstError != nil {
		line("errors", "%s records were not acknowledged, the first: %s", Thousands(r.Errors), *r.FirstError)
	}
	if r.GeneratorBound {
		line("attention", "the generator was the bottleneck: %s", *r.GeneratorReason)
	}
	if k := r.kafka(); k != "" {
		fmt.Fprintf(&b, "\n%s\n", k)
	}
	return b.String()
}

// costs tells what broker and client used.
func (r *Result) costs(line func(name, format string, args ...any)) {
	optional := func(format string, v *float64) string {
		if v == nil {
			return ""
		}
		return fmt.Sprintf(format, *v)
	}
	if r.BrokerCPUPerGB != nil {
		text := fmt.Sprintf("%.3f CPU s/GB, %.3f s per million records (%.2f cores)", *r.BrokerCPUPerGB, *r.BrokerCPUPerMillion, *r.BrokerCores)
		text += optional("; %.2f allocations a batch", r.BrokerAllocsPerBatch) + optional("; %.2f allocations a MiB fetched", r.BrokerAllocsPerMiB)
		text += optional("; collector %.1f %%", Percent(r.BrokerGCShare))
		if r.BrokerResidentBytes != nil {
			text += fmt.Sprintf("; %.0f MB resident", float64(*r.BrokerResidentBytes)/1e6)
		}
		line("broker", "%s", text)
	}
	line("client", "%.3f CPU s/GB, %.3f s per million records (%.2f cores)%s; collector %.1f %%", r.ClientCPUPerGB, r.ClientCPUPerMillion, r.ClientCores,
		optional("; %.2f allocations a batch", r.ClientAllocsPerBatch), r.ClientGCShare*100)
}

func Percent(v *float64) *float64 {
	if v == nil {
		return nil
	}
	return Ratio(*v*100, 1)
}

func (l *Latency) Text() string {
	return fmt.Sprintf("P50 %s   P95 %s   P99 %s   P99.9 %s   max %s", latency(l.P50), latency(l.P95), latency(l.P99), latency(l.P999), latency(l.Max))
}

func (a *Asked) Text() string {
	text := fmt.Sprintf("records of %d bytes, %s", a.RecordBytes, Plural(a.Partitions, "partition"))
	if a.Replicas > 1 {
		text += ", " + Plural(a.Replicas, "replica")
	}
	if a.Nodes > 1 {
		text += ", " + Plural(a.Nodes, "broker")
	}
	if a.Keys > 0 {
		text += fmt.Sprintf(", %s keys", Thousands(a.Keys))
	}
	if a.Headers > 0 {
		text += ", " + Plural(a.Headers, "header")
	}
	text += fmt.Sprintf(", %s, acks=%s, batches of %s, window %s, flush=%s, codec %s", Plural(a.Producers, "producer"), a.Acks, kib(a.BatchBytes), kib(a.WindowBytes), a.Flush, a.Codec)
	if a.Consumers > 0 {
		text += ", " + Plural(a.Consumers, "consumer")
	}
	if a.GroupMembers > 0 {
		text += ", a group of " + Plural(a.GroupMembers, "member")
	}
	if a.SeparateCores {
		text += ", client and broker on separate cores"
	}
	return text
}

// Plural returns a count with its noun, such as "3 brokers".
func Plural(n int, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return Thousands(int64(n)) + " " + noun
}

func kib(n int64) string { return fmt.Sprintf("%.0f KiB", float64(n)/1024) }

// kafka is the last line of the Kafka tool of the same purpose, so that figures
// can be laid side by side. Its MB are 2^20 bytes.
func (r *Result) kafka() string {
	mb := float64(r.Bytes) / (1 << 20)
	switch r.Workload {
	case "produce":
		if r.Latency == nil {
			return ""
		}
		ms := func(us float64) string { return strconv.FormatFloat(us/1e3, 'f', 2, 64) }
		return fmt.Sprintf("%d records sent, %.1f records/sec (%.2f MB/sec), %s ms avg latency, %s ms max latency, %s ms 50th, %s ms 95th, %s ms 99th, %s ms 99.9th.",
			r.Records, r.RecordsPerSecond, Over(mb, r.Seconds), ms(r.Latency.Mean), ms(r.Latency.Max), ms(r.Latency.P50), ms(r.Latency.P95), ms(r.Latency.P99), ms(r.Latency.P999))
	case "consume":
		begin, err := time.Parse(time.RFC3339, r.Started)
		if err != nil {
			return ""
		}
		const layout = "2006-01-02 15:04:05:000"
		end := begin.Add(time.Duration(r.Seconds * float64(time.Second)))
		return fmt.Sprintf("start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec\n"+
			"%s, %s, %.4f, %.4f, %d, %.4f, 0, %.0f, %.4f, %.4f", begin.Format(layout), end.Format(layout), mb, Over(mb, r.Seconds), r.Records, r.RecordsPerSecond,
			r.Seconds*1e3, Over(mb, r.Seconds), r.RecordsPerSecond)
	case "e2e":
		if r.Latency == nil {
			return ""
		}
		return fmt.Sprintf("Avg latency: %.4f ms\nPercentiles: 50th = %.2f, 99th = %.2f, 99.9th = %.2f", r.Latency.Mean/1e3, r.Latency.P50/1e3, r.Latency.P99/1e3, r.Latency.P999/1e3)
	}
	return ""
}

// writeCSV writes a line for each interval, names first.
func (r *Result) writeCSV(out io.Writer) error {
	w := csv.NewWriter(out)
	w.Write([]string{"at_seconds", "seconds", "records", "bytes", "records_per_second", "mb_per_second", "broker_cores", "client_cores", "p50_us", "p99_us", "max_us", "broker_memory_bytes"})
	for _, i := range r.Intervals {
		row := []string{decimal(i.At), decimal(i.Seconds), strconv.FormatInt(i.Records, 10), strconv.FormatInt(i.Bytes, 10)}
		for _, v := range []float64{Over(float64(i.Records), i.Seconds), Over(float64(i.Bytes)/1e6, i.Seconds), i.BrokerCPU, i.ClientCPU, i.P50, i.P99, i.Max} {
			row = append(row, decimal(v))
		}
		w.Write(append(row, strconv.FormatInt(i.BrokerMemory, 10)))
	}
	w.Flush()
	return w.Error()
}

func WriteFile(name string, write func(io.Writer) error) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}

// Text writes a number as a flag takes it.
func Text[T int | int64](n T) string { return strconv.FormatInt(int64(n), 10) }

// Spaced writes bytes as text does, 64 KiB, and not as a flag does.
func Spaced(bytes int64) string {
	s := units.FormatSize(bytes)
	if digits := strings.TrimRight(s, "KMGTiB"); digits != s {
		return digits + " " + s[len(digits):]
	}
	return s + " B"
}
