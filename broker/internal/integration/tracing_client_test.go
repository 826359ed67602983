package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

type traceKey struct{}

// A spanLog is a Tracer that reports each finished attempt.
type spanLog chan string

func (spanLog) Inject(ctx context.Context) client.TraceContext {
	trace, _ := ctx.Value(traceKey{}).(client.TraceContext)
	return trace
}

func (l spanLog) StartHandler(ctx context.Context, parent client.TraceContext, d client.Delivery) (context.Context, func(error)) {
	return context.WithValue(ctx, traceKey{}, parent), func(err error) { l <- fmt.Sprintf("%s %v %v", d.Value, parent, err) }
}

func TestTracerFromProducerToHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		cluster, spans := testcluster.Start(t, 1), make(spanLog, 100)
		c, err := client.New(client.Options{Servers: cluster.Addrs(), Dialer: cluster.Net, Tracer: spans})
		must(c, err)
		defer c.Close()
		must(c.CreateTopic(t.Context(), client.TopicSpec{Name: "t", Partitions: 1}))
		p, err := c.NewProducer(client.ProducerOptions{})
		must(p, err)
		defer p.Close()
		record := func(value string, headers ...wire.Header) client.Record {
			return client.Record{Topic: "t", Value: []byte(value), Headers: headers}
		}
		traced := context.WithValue(t.Context(), traceKey{}, client.TraceContext{Parent: "p", State: "s"})
		many := []client.Record{record("many"), record("own", wire.Header{Key: []byte("traceparent"), Value: []byte("q")})}
		must(p.Produce(t.Context(), record("untraced")))
		must(p.Produce(traced, record("failing")))
		must(p.ProduceAll(traced, many, nil))
		must(p.Schedule(traced, record("delayed"), time.Now().Add(time.Second)))
		if many[0].Headers != nil {
			t.Error("the caller's record was changed")
		}
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		ended := make(chan error, 1)
		go func() {
			ended <- c.Handle(ctx, client.HandlerOptions{
				GroupOptions: client.GroupOptions{Group: "g", Topics: []string{"t"}},
				Retry:        client.RetryPolicy{Mode: client.RetryOrdered, Delays: []time.Duration{time.Second}},
			}, func(ctx context.Context, d client.Delivery) error {
				if spans.Inject(ctx) != client.TraceContextOf(d.Headers) {
					t.Errorf("%s: the handler did not get the tracer's context", d.Value)
				}
				if string(d.Value) == "failing" {
					return errors.New("down")
				}
				return nil
			})
		}()
		want := []string{"delayed {p s} <nil>", "failing {p s} down", "failing {p s} down", "many {p s} <nil>", "own {q } <nil>", "untraced { } <nil>"}
		cluster.Await("every attempt has ended", func() bool { return len(spans) >= len(want) })
		stop()
		<-ended
		var got []string
		for len(spans) > 0 {
			got = append(got, <-spans)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}

		all := client.GroupOptions{Group: "batches", Topics: []string{"t"}, Range: client.Range{To: client.End()}}
		must(nil, c.HandleBatch(t.Context(), client.HandlerOptions{GroupOptions: all}, func(_ context.Context, batch []client.Delivery) []error {
			outcomes := make([]error, len(batch))
			for i, d := range batch {
				if string(d.Value) == "failing" {
					outcomes[i] = errors.New("down")
				}
			}
			return outcomes
		}))
		for got = nil; len(spans) > 0; {
			got = append(got, <-spans)
		}
		if slices.Sort(got); !slices.Equal(got, slices.Compact(want)) {
			t.Errorf("in batches: got %q", got)
		}
	})
}
