package loadgen

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/teralog/teralog/mem"
)

// latencyOf returns the quantiles of a histogram of nanoseconds, nil if it is
// empty.
func latencyOf(h *mem.Hist) *Latency {
	n := h.Count()
	if n == 0 {
		return nil
	}
	q := func(share float64) float64 { return micros(h.Quantile(share)) }
	return &Latency{n, micros(h.Sum()) / float64(n), q(0.5), q(0.95), q(0.99), q(0.999), q(0.9999), micros(h.Max())}
}

// measure runs work twice, to warm up and to be counted. The result is nil only
// if nothing could be measured.
func (t *Target) measure(ctx context.Context, l *Load, d *Display, work func(context.Context, *meter, span) error) (*Result, error) {
	warm, m := newMeter(), newMeter()
	if s := (span{duration: l.WarmUp, records: l.WarmBy}); s != (span{}) {
		stop := t.watch(d, "warm-up ", warm, s)
		err := work(ctx, warm, s)
		stop()
		if err = errors.Join(err, warm.failure()); err != nil || ctx.Err() != nil {
			return nil, errors.Join(err, context.Cause(ctx))
		}
	}
	r := l.result(t)
	s := span{duration: l.Duration, records: l.Records}
	from, err := t.mark(ctx)
	if err != nil {
		return nil, err
	}
	stop := t.watch(d, "", m, s)
	err = l.profiled(func() error { return work(ctx, m, s) })
	to, markErr := t.mark(ctx)
	r.Intervals = stop()
	r.Interrupted = ctx.Err() != nil
	r.Records, r.Bytes, r.Latency = m.records.Load(), m.bytes.Load(), latencyOf(m.end())
	r.account(from, to)
	if failure := m.failure(); failure != nil {
		first := failure.Error()
		r.Errors, r.FirstError = m.failed.Load(), &first
		err = errors.Join(err, fmt.Errorf("%d records were not acknowledged, the first: %w", r.Errors, failure))
	}
	return r, errors.Join(err, markErr)
}

// result returns a result that says what was asked, of whom and when.
func (l *Load) result(t *Target) *Result {
	dir := t.Dir
	if dir == "" {
		dir = "."
	}
	machine := MachineOf(dir)
	r := &Result{Workload: l.workload, Command: l.command, Started: time.Now().UTC().Format(time.RFC3339), Machine: machine, Commit: machine.Commit}
	r.Asked = Asked{RecordBytes: l.Size, Keys: l.Keys, Headers: len(l.recordHeaders()), Partitions: l.Partitions, Producers: l.producers, Consumers: l.Consumers, Acks: l.acks,
		Flush: l.flush, Codec: l.codec.String(), BatchBytes: l.Batch, WindowBytes: l.Window(), InFlight: l.InFlight, Nodes: l.Nodes, Replicas: l.Replicas, LingerMS: l.Linger.Milliseconds()}
	r.Asked.GroupMembers, r.Asked.SeparateCores = l.members, t.separate
	if l.Rate > 0 {
		r.AskedRate = &l.Rate
	}
	return r
}

// account fills in what follows from records, bytes and what the processes
// used between two marks.
func (r *Result) account(from, to mark) {
	r.Seconds, r.Taken = to.at.Sub(from.at).Seconds(), to.taken.since(from.taken)
	r.RecordsPerSecond = Over(float64(r.Records), r.Seconds)
	r.MBPerSecond = Over(float64(r.Bytes)/1e6, r.Seconds)
	gb, millions := float64(r.Bytes)/1e9, float64(r.Records)/1e6

	client := (to.client - from.client).Seconds()
	r.ClientCPUPerGB, r.ClientCPUPerMillion, r.ClientCores = Over(client, gb), Over(client, millions), Over(client, r.Seconds)
	r.ClientAllocsPerRecord = Over(to.allocs-from.allocs, float64(r.Records))
	r.ClientGCShare = Over(to.gc-from.gc, client)
	if from.broker != 0 && to.broker != 0 {
		broker := (to.broker - from.broker).Seconds()
		r.BrokerCPUPerGB, r.BrokerCPUPerMillion, r.BrokerCores = Ratio(broker, gb), Ratio(broker, millions), Ratio(broker, r.Seconds)
	}
	if to.resident > 0 {
		r.BrokerResidentBytes = &to.resident
	}
	if from.page == nil || to.page == nil {
		return
	}
	grown := func(name string) float64 { return to.page[name] - from.page[name] }
	batches, mib := grown("teralog_produce_batches_total"), grown("teralog_fetch_bytes_total")/(1<<20)
	r.BrokerGCShare = Ratio(grown("go_gc_cpu_seconds_total"), grown("process_cpu_seconds_total"))
	r.BrokerAllocsPerBatch = Ratio(grown("go_mallocs_total"), batches)
	r.ClientAllocsPerBatch = Ratio(to.allocs-from.allocs, batches)
	if batches == 0 {
		r.BrokerAllocsPerMiB = Ratio(grown("go_mallocs_total"), mib)
	}
}

// Over returns a/b, 0 if b is 0.
func Over(a, b float64) float64 {
	if b == 0 {
		return 0
	}
	return a / b
}

// Ratio returns a/b, nil if b is 0.
func Ratio(a, b float64) *float64 {
	if b == 0 {
		return nil
	}
	a /= b
	return &a
}

// write prints the result to out and into the files that were asked for.
func (r *Result) write(l *Load, out io.Writer) error {
	var err error
	if l.Format == "json" {
		err = WriteJSON(out, r)
	} else {
		_, err = io.WriteString(out, r.text())
	}
	if l.csv != "" {
		err = errors.Join(err, WriteFile(l.csv, r.writeCSV))
	}
	if l.html != "" {
		err = errors.Join(err, WriteFile(l.html, func(w io.Writer) error { return writePage(w, r) }))
	}
	return err
}

func WriteJSON(out io.Writer, v any) error {
	e := json.NewEncoder(out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}
