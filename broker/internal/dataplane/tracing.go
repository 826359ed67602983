package dataplane

import (
	"io"
	"time"

	"github.com/teralog/teralog/broker/internal/base/trace"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// maxTracedBytes bounds the records that are searched for a trace context.
const maxTracedBytes = 1 << 20

// A writeTrace follows one batch of a sampled request.
type writeTrace struct {
	repl.WriteTimes
	parent     trace.Parent
	dispatched time.Duration
}

// startTrace samples p, whose writes are about to be dispatched, and traces its first one.
func (p *Produce) startTrace() {
	if len(p.writes) == 0 || !p.plane.Tracer.Sample() {
		return
	}
	t := &writeTrace{parent: p.parentOf(p.writes[0].Batch), dispatched: p.plane.Now().Mono}
	p.entries[0].trace, p.writes[0].Times = t, &t.WriteTimes
}

// parentOf returns the first sampled trace context among the records of b.
func (p *Produce) parentOf(b wire.Batch) (found trace.Parent) {
	if b.RecordsLength() > maxTracedBytes {
		return found
	}
	defer p.decoder.Release()
	b.Records(&p.decoder, func(r *wire.Record) error { // an unreadable batch has no parent
		for _, h := range r.Headers {
			if string(h.Key) != "traceparent" {
				continue
			}
			if parent := trace.ParseParent(h.Value); parent.Sampled {
				found = parent
				return io.EOF
			}
		}
		return nil
	})
	return found
}

func (e *entry) exportTrace() {
	p, t := e.request, e.trace
	r, now := &p.Results[e.index], p.plane.Now().Mono
	s := &trace.Span{
		Stage:  trace.Stage{Name: "produce", Start: p.began.Mono, End: now},
		Parent: t.parent, Topic: e.topic.Name, Partition: e.partition.ID().Partition, Offset: r.Base, Bytes: e.bytes, Code: r.Code,
	}
	for _, stage := range []trace.Stage{
		{Name: "admission", Start: p.began.Mono, End: t.dispatched},
		{Name: "queue", Start: t.dispatched, End: t.Taken},
		{Name: "append", Start: t.Taken, End: t.Appended},
		{Name: "flush", Start: t.Appended, End: t.Flushed},
		{Name: "replication", Start: t.Appended, End: t.Replicated},
	} {
		if stage.End > 0 {
			s.Stages = append(s.Stages, stage)
		}
	}
	p.plane.Tracer.Export(s)
}

// exportTrace exports a fetch, from its last wait for records to its response.
func (f *Fetch) exportTrace(bytes int64, now mem.Now) {
	first := &f.spans[0]
	q := &f.Positions[first.index]
	f.plane.Tracer.Export(&trace.Span{
		Stage: trace.Stage{Name: "fetch", Start: f.resumed, End: now.Mono},
		Topic: first.topic.Name, Partition: q.Partition, Offset: q.Offset, Bytes: bytes,
	})
}
