package client

import (
	"context"
	"slices"

	"github.com/teralog/teralog/wire"
)

// A Tracer carries W3C trace context from producers to handlers, in the record
// headers traceparent and tracestate. It must be safe for concurrent use.
type Tracer interface {
	// Inject returns the trace context for records produced under ctx. The zero
	// value adds no headers. Records that have a traceparent keep it.
	Inject(ctx context.Context) TraceContext
	// StartHandler is called before each attempt of a Handler, with the record's
	// trace context. It returns the handler's context and receives its outcome.
	// For a BatchHandler it is called for each record, and its context is used only for emitted records.
	StartHandler(ctx context.Context, parent TraceContext, d Delivery) (_ context.Context, end func(error))
}

// A TraceContext holds the values of the headers traceparent and tracestate.
type TraceContext struct{ Parent, State string }

const (
	traceParentHeader = "traceparent"
	traceStateHeader  = "tracestate"
)

// TraceContextOf returns the trace context in a record's headers, for callers of Poll.
func TraceContextOf(headers []wire.Header) (t TraceContext) {
	for _, h := range headers {
		switch string(h.Key) {
		case traceParentHeader:
			t.Parent = string(h.Value)
		case traceStateHeader:
			t.State = string(h.Value)
		}
	}
	return t
}

// tracing applies a client's Tracer, which may be nil.
type tracing struct{ tracer Tracer }

// headers returns the headers to add to records produced under ctx.
func (tr tracing) headers(ctx context.Context) (headers []wire.Header) {
	if tr.tracer == nil {
		return nil
	}
	if t := tr.tracer.Inject(ctx); t.Parent != "" {
		headers = append(headers, wire.Header{Key: []byte(traceParentHeader), Value: []byte(t.Parent)})
		if t.State != "" {
			headers = append(headers, wire.Header{Key: []byte(traceStateHeader), Value: []byte(t.State)})
		}
	}
	return headers
}

// withTrace adds trace headers without changing the caller's slice.
func withTrace(headers, trace []wire.Header) []wire.Header {
	if trace == nil || TraceContextOf(headers).Parent != "" {
		return headers
	}
	return append(slices.Clip(headers), trace...)
}

// records returns rs, or a copy with trace headers.
func (tr tracing) records(ctx context.Context, rs []Record) []Record {
	if trace := tr.headers(ctx); trace != nil {
		rs = slices.Clone(rs)
		for i := range rs {
			rs[i].Headers = withTrace(rs[i].Headers, trace)
		}
	}
	return rs
}

func (tr tracing) delayedRecords(ctx context.Context, rs []DelayedRecord) []DelayedRecord {
	if trace := tr.headers(ctx); trace != nil {
		rs = slices.Clone(rs)
		for i := range rs {
			rs[i].Headers = withTrace(rs[i].Headers, trace)
		}
	}
	return rs
}

func (tr tracing) handler(h Handler) Handler {
	if tr.tracer == nil {
		return h
	}
	return func(ctx context.Context, d Delivery) (err error) {
		ctx, end := tr.tracer.StartHandler(ctx, TraceContextOf(d.Headers), d)
		err = errHandlerExited // stays if h panics
		defer func() { end(err) }()
		err = h(ctx, d)
		tr.traceEmitted(ctx, d)
		return err
	}
}

// batchHandler reports an attempt for each record. The handler's context belongs to none of them.
func (tr tracing) batchHandler(h BatchHandler) BatchHandler {
	if tr.tracer == nil {
		return h
	}
	return func(ctx context.Context, batch []Delivery) []error {
		contexts, ends := make([]context.Context, len(batch)), make([]func(error), len(batch))
		for i, d := range batch {
			contexts[i], ends[i] = tr.tracer.StartHandler(ctx, TraceContextOf(d.Headers), d)
		}
		outcomes := failAll(batch, errHandlerExited) // stays if h panics
		defer func() {
			for i, end := range ends {
				end(outcomes[i])
			}
		}()
		outcomes = h(ctx, batch)
		for i, d := range batch {
			tr.traceEmitted(contexts[i], d)
		}
		return outcomes
	}
}
