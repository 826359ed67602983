package orders

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"text/tabwriter"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/internal/cli/flagset"
)

const help = `Usage: teralog bench orders [flags]

Runs the tutorial's order service with its state in memory: flush=sync, a strict
queue, and four events for each order. The first sets a time-out through a delay
topic, and the second cancels it. Latency runs from when an event was due until
its handler ends. A lost or reordered event is an error.

  teralog bench orders
  teralog bench orders --rate 2k/s --tls --audit
  teralog bench orders --workers 8 --max-batch 100 --work 5ms

It creates TOPIC, TOPIC-later and the group TOPIC-bench. With --server they stay.
`

// Run is the command `teralog bench orders`.
func Run(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	o, f := Defaults(), cmdline.NewFlags(help)
	l := o.Load
	l.BrokerFlags(f)
	f.Lookup("nodes").Usage += " (default 3)"
	l.RateFlag(f)
	f.Lookup("rate").Usage = "events a second, such as 2k/s (default: as many as keep --unfinished waiting)"
	f.StringVar(&l.Topic, "topic", l.Topic, "topic of the events; created if it does not exist")
	f.IntVar(&l.Partitions, "partitions", l.Partitions, "partitions of both topics")
	f.Var(flagset.Size(&l.Size), "size", "bytes of an event")
	l.WarmUpFlag(f)
	f.Var(flagset.Duration(&l.Duration), "duration", "time to measure")
	f.IntVar(&o.Unfinished, "unfinished", o.Unfinished, "events that are written and not yet handled, without --rate")
	f.IntVar(&o.Instances, "instances", o.Instances, "instances of the service, each with its own connections")
	f.IntVar(&o.Workers, "workers", o.Workers, "calls that an instance's handler runs at once")
	f.IntVar(&o.MaxBatch, "max-batch", o.MaxBatch, "most events in a call")
	f.Var(flagset.Duration(&o.Work), "work", "time that each call takes, as for a database")
	f.BoolVar(&o.Timeouts, "timeouts", o.Timeouts, "set and cancel a time-out for each order")
	f.BoolVar(&o.Audit, "audit", false, "record the reads and writes of both topics in the audit trail")
	f.Output(&l.Format, "text or json", "text", "json")
	f.BoolVar(&l.Quiet, "q", false, "show no progress")
	return f.Run(ctx, args, out, func() error {
		r, err := Measure(ctx, o, start, loadgen.NewDisplay(notes, l.Quiet))
		if err != nil {
			return err
		}
		r.Machine = loadgen.MachineOf(cmp.Or(l.Dir, os.TempDir()))
		if l.Format == "json" {
			return loadgen.WriteJSON(out, r)
		}
		return r.write(out)
	})
}

// A Result describes the measured period.
type Result struct {
	Machine loadgen.Machine `json:"machine"`
	Events  int64           `json:"events"`
	Rate    float64         `json:"events_per_second"`
	Repeats int64           `json:"repeats"`
	P50     float64         `json:"p50_ms"`
	P99     float64         `json:"p99_ms"`
	Max     float64         `json:"max_ms"`

	// These are for each event, and 0 if they cannot be measured.
	BrokerCPU  float64 `json:"broker_cpu_seconds_per_event,omitempty"` // of all brokers
	ClientCPU  float64 `json:"client_cpu_seconds_per_event,omitempty"` // of the writer and the service
	Appends    float64 `json:"appends_per_event,omitempty"`            // batches that leaders append, in any topic
	Bytes      float64 `json:"bytes_per_event,omitempty"`              // of those batches
	Flushes    float64 `json:"flushes_per_event,omitempty"`            // of logs, on all replicas
	Overloaded bool    `json:"overloaded,omitempty"`                   // it fell behind the given rate
}

func (r *Result) write(out io.Writer) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	line := func(format string, args ...any) { fmt.Fprintf(table, format+"\n", args...) }
	line("handled\t%s events/s, %s in all, %d repeated", loadgen.Thousands(int64(r.Rate)), loadgen.Thousands(r.Events), r.Repeats)
	line("latency\tP50 %.1f ms, P99 %.1f ms, longest %.1f ms", r.P50, r.P99, r.Max)
	if r.BrokerCPU > 0 {
		line("CPU per event\t%s µs in the brokers, %s µs in the clients", loadgen.Short(r.BrokerCPU*1e6), loadgen.Short(r.ClientCPU*1e6))
	}
	if r.Appends > 0 {
		line("work per event\t%.3g appends of %.0f bytes in all, %.3g flushes", r.Appends, r.Bytes, r.Flushes)
	}
	if r.Overloaded {
		line("\nThe service fell behind --rate, so the latency is time in the queue.")
	}
	line("\n%v, commit %s", r.Machine, r.Machine.Commit)
	return table.Flush()
}
