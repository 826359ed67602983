package otelexample

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
)

func TestHandlerJoinsTheProducersTrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		cluster, spans := testcluster.Start(t, 1), tracetest.NewSpanRecorder()
		provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))
		c, err := client.New(client.Options{Servers: cluster.Addrs(), Dialer: cluster.Net, Tracer: NewTracer(provider)})
		must(c, err)
		defer c.Close()
		must(c.CreateTopic(t.Context(), client.TopicSpec{Name: "orders", Partitions: 1}))
		p, err := c.NewProducer(client.ProducerOptions{})
		must(p, err)
		defer p.Close()

		ctx, checkout := provider.Tracer("shop").Start(t.Context(), "checkout")
		defer checkout.End()
		must(p.Produce(ctx, client.Record{Topic: "orders", Value: []byte("placed")}))

		ctx, stop := context.WithTimeout(t.Context(), 20*time.Second) // of simulated time
		defer stop()
		err = c.Handle(ctx, client.HandlerOptions{
			GroupOptions: client.GroupOptions{Group: "billing", Topics: []string{"orders"}},
			Retry:        client.RetryPolicy{Delays: []time.Duration{time.Second}},
		}, func(_ context.Context, d client.Delivery) error {
			if d.Attempt == 1 {
				return errors.New("payment is down")
			}
			return nil
		})
		attempts := spans.Ended()
		if len(attempts) != 2 {
			t.Fatalf("%d spans, want 2; Handle returned %v", len(attempts), err)
		}
		for i, want := range []codes.Code{codes.Error, codes.Unset} {
			if s := attempts[i]; s.Name() != "process orders" || !s.Parent().Equal(checkout.SpanContext().WithRemote(true)) || s.Status().Code != want {
				t.Errorf("attempt %d: span %q with parent %v and status %v", i+1, s.Name(), s.Parent().SpanID(), s.Status())
			}
		}
	})
}
