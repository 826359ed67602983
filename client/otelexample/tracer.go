// Package otelexample shows how to connect the client to OpenTelemetry. Copy
// this file into your program and pass the tracer to client.New:
//
//	client.Options{Servers: servers, Tracer: NewTracer(otel.GetTracerProvider())}
//
// It is a module of its own, so that the client does not depend on OpenTelemetry.
package otelexample

import (
	"context"
	"fmt"

	"github.com/teralog/teralog/client"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// NewTracer returns a hook that makes each attempt of a handler a child of the
// span under which its record was produced.
func NewTracer(provider trace.TracerProvider) client.Tracer {
	return tracer{provider.Tracer("teralog")}
}

type tracer struct{ spans trace.Tracer }

func (tracer) Inject(ctx context.Context) client.TraceContext {
	headers := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(ctx, headers)
	return client.TraceContext{Parent: headers["traceparent"], State: headers["tracestate"]}
}

func (t tracer) StartHandler(ctx context.Context, parent client.TraceContext, d client.Delivery) (context.Context, func(error)) {
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": parent.Parent, "tracestate": parent.State})
	ctx, span := t.spans.Start(ctx, "process "+d.Topic, trace.WithSpanKind(trace.SpanKindConsumer), trace.WithAttributes(
		attribute.String("messaging.system", "teralog"),
		attribute.String("messaging.destination.name", d.Topic),
		attribute.String("messaging.destination.partition.id", fmt.Sprint(d.Partition)),
		attribute.Int64("teralog.offset", int64(d.Offset)),
		attribute.Int("teralog.attempt", d.Attempt),
	))
	return ctx, func(err error) {
		if err != nil {
			span.SetStatus(codes.Error, err.Error())
		}
		span.End()
	}
}
