package otelcollector

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer/consumertest"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.opentelemetry.io/collector/receiver/receivertest"
)

const traceID, parentID = "0123456789abcdef0123456789abcdef", "fedcba9876543210"

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startReceiver serves OTLP/HTTP on a free loopback port.
func startReceiver(t *testing.T) (addr string, sink *consumertest.TracesSink) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	addr, sink = ln.Addr().String(), new(consumertest.TracesSink)
	ln.Close()
	factory := otlpreceiver.NewFactory()
	config := factory.CreateDefaultConfig()
	must(t, confmap.NewFromStringMap(map[string]any{"protocols::http::endpoint": addr}).Unmarshal(config))
	r, err := factory.CreateTraces(t.Context(), receivertest.NewNopSettings(factory.Type()), config, sink)
	must(t, err)
	must(t, r.Start(t.Context(), componenttest.NewNopHost()))
	t.Cleanup(func() { must(t, r.Shutdown(context.Background())) })
	return addr, sink
}

// spansOf returns the spans that the service teralog has sent.
func spansOf(sink *consumertest.TracesSink) (spans []ptrace.Span) {
	for _, traces := range sink.AllTraces() {
		for _, resource := range traces.ResourceSpans().All() {
			if resource.Resource().Attributes().AsRaw()["service.name"] != "teralog" {
				continue
			}
			for _, s := range resource.ScopeSpans().At(0).Spans().All() {
				spans = append(spans, s)
			}
		}
	}
	return spans
}

// produceAndConsume passes one traced record through a replicated topic.
func produceAndConsume(t *testing.T, cluster *testcluster.Cluster) {
	c, err := client.New(client.Options{Servers: cluster.Addrs(), Dialer: cluster.Net})
	must(t, err)
	defer c.Close()
	_, err = c.CreateTopic(t.Context(), client.TopicSpec{Name: "orders", Partitions: 1, Settings: []wire.Setting{{Key: "flush", Value: "sync"}}})
	must(t, err)
	p, err := c.NewProducer(client.ProducerOptions{})
	must(t, err)
	defer p.Close()
	header := wire.Header{Key: []byte("traceparent"), Value: []byte("00-" + traceID + "-" + parentID + "-01")}
	_, err = p.Produce(t.Context(), client.Record{Topic: "orders", Value: []byte("placed"), Headers: []wire.Header{header}})
	must(t, err)
	consumer, err := c.NewConsumer(client.ConsumerOptions{})
	must(t, err)
	defer consumer.Close()
	must(t, consumer.AssignTopic(t.Context(), "orders", client.Range{}))
	_, err = consumer.Poll(t.Context())
	must(t, err)
}

func TestReceiverDecodesEverySpan(t *testing.T) {
	addr, sink := startReceiver(t)
	cluster := testcluster.Start(t, 3, func(c *broker.Config, _ *broker.Env) { c.TraceEndpoint, c.TraceSample = addr, 1 })
	produceAndConsume(t, cluster)
	roots := map[string]ptrace.Span{}
	cluster.Await("the produce and fetch spans have arrived", func() bool {
		for _, s := range spansOf(sink) {
			if s.Kind() == ptrace.SpanKindServer && s.Status().Code() != ptrace.StatusCodeError {
				roots[s.Name()] = s
			}
		}
		return len(roots) == 2
	})
	for _, name := range []string{"produce", "fetch"} {
		s := roots[name]
		a := s.Attributes().AsRaw()
		if a["messaging.destination.name"] != "orders" || a["teralog.offset"] != int64(0) || s.TraceID().IsEmpty() || time.Since(s.StartTimestamp().AsTime()).Abs() > 10*time.Minute {
			t.Errorf("%s: trace %v at %v with %v", name, s.TraceID(), s.StartTimestamp(), a)
		}
	}
	produce := roots["produce"]
	if produce.TraceID().String() != traceID || produce.ParentSpanID().String() != parentID {
		t.Errorf("produce is in trace %v under %v", produce.TraceID(), produce.ParentSpanID())
	}
	var stages []string
	for _, s := range spansOf(sink) {
		if s.ParentSpanID() != produce.SpanID() {
			continue
		}
		stages = append(stages, s.Name())
		if s.TraceID() != produce.TraceID() || s.EndTimestamp() < s.StartTimestamp() || s.EndTimestamp() > produce.EndTimestamp() {
			t.Errorf("%s: trace %v from %v to %v", s.Name(), s.TraceID(), s.StartTimestamp(), s.EndTimestamp())
		}
	}
	if want := []string{"admission", "queue", "append", "flush", "replication"}; !slices.Equal(stages, want) {
		t.Errorf("produce has the children %q, want %q", stages, want)
	}
}
