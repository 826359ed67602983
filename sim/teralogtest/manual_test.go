package teralogtest_test

// The Go examples of the manual are excerpts of this file; see sim.TestManualExamples.

import (
	"context"
	"errors"
	"hash/crc32"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/teralogtest"
	"github.com/teralog/teralog/wire"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func oneBroker(t *testing.T) *teralogtest.Cluster {
	return teralogtest.Start(t, teralogtest.Brokers(1), teralogtest.Topic("orders", 3))
}

func placeOrder(t *testing.T, c *client.Client) {
	p, err := c.NewProducer(client.ProducerOptions{})
	check(t, err)
	defer p.Close()
	_, err = p.Produce(t.Context(), client.Record{Topic: "orders", Value: []byte("order")})
	check(t, err)
}

func billOrders(ctx context.Context, c *client.Client, bill func([]byte)) error {
	g, err := c.NewGroupConsumer(client.GroupOptions{Group: "billing", Topics: []string{"orders"}})
	if err != nil {
		return err
	}
	defer g.Close()
	for {
		records, err := g.Poll(ctx)
		if err != nil {
			return err
		}
		for _, r := range records {
			bill(r.Value)
		}
	}
}

func startBilling(t *testing.T, servers []string) *atomic.Int64 {
	c, err := client.New(client.Options{Servers: servers})
	check(t, err)
	var billed atomic.Int64
	var running sync.WaitGroup
	running.Go(func() {
		defer c.Close()
		billOrders(t.Context(), c, func([]byte) {
			time.Sleep(50 * time.Millisecond) // a fault that fires before this ends is too early
			billed.Add(1)
		})
	})
	t.Cleanup(running.Wait)
	return &billed
}

func TestBilling(t *testing.T) {
	cluster := teralogtest.Start(t, teralogtest.Topic("orders", 3))
	lost := cluster.LoseOffsetCommit("billing")
	billed := startBilling(t, cluster.Servers()) // or cluster.KafkaServers()
	placeOrder(t, cluster.Client())
	lost.Wait()
	if n := billed.Load(); n != 1 {
		t.Fatalf("the order was billed %d times", n)
	}
}

func TestManualClient(t *testing.T) {
	ctx, servers, key, value := t.Context(), oneBroker(t).Servers(), []byte("k"), []byte("v")
	c, err := client.New(client.Options{Servers: servers}) // such as a:7400 and b:7400
	check(t, err)
	defer c.Close()

	p, err := c.NewProducer(client.ProducerOptions{})
	check(t, err)
	ack, err := p.Produce(ctx, client.Record{Topic: "orders", Key: key, Value: value})
	check(t, err)

	x, err := c.NewConsumer(client.ConsumerOptions{})
	check(t, err)
	err = x.AssignTopic(ctx, "orders", client.Range{From: client.Start()})
	check(t, err)
	records, err := x.Poll(ctx) // valid until the next Poll
	check(t, err)
	if len(records) != 1 || records[0].Partition != ack.Partition {
		t.Fatalf("read %+v, want the record at %+v", records, ack)
	}
}

func TestManualPartitionerAndMetrics(t *testing.T) {
	topics := make(chan string, 1)
	observeLatency := func(topic string, _ float64) { topics <- topic }
	c, err := client.New(client.Options{
		Servers: oneBroker(t).Servers(),
		Metrics: func(s client.Sample) {
			if s.Activity == client.ActivityProduce && s.Err == nil {
				observeLatency(s.Topic, s.Duration.Seconds())
			}
		},
	})
	check(t, err)
	defer c.Close()
	partitioner := client.PartitionerFunc(func(topic string, key []byte, n int32) int32 {
		return int32(crc32.ChecksumIEEE(key) % uint32(n))
	})
	p, err := c.NewProducer(client.ProducerOptions{Partitioner: partitioner})
	check(t, err)
	ack, err := p.Produce(t.Context(), client.Record{Topic: "orders", Key: []byte("k")})
	check(t, err)
	if topic, want := <-topics, partitioner("orders", []byte("k"), 3); topic != "orders" || ack.Partition != want {
		t.Fatalf("wrote to %s/%d, want orders/%d", topic, ack.Partition, want)
	}
}

func TestManualDelay(t *testing.T) {
	ctx, c, record := t.Context(), oneBroker(t).Client(), client.Record{Topic: "orders", Key: []byte("o-17")}
	producer, err := c.NewProducer(client.ProducerOptions{})
	check(t, err)
	id, err := producer.Schedule(ctx, record, time.Now().Add(30*time.Minute))
	check(t, err)
	// ... the order is paid:
	n, err := c.CancelDelaysByKey(ctx, "orders", record.Key) // or c.CancelDelay(ctx, id)
	check(t, err)
	if n != 1 || c.CancelDelay(ctx, id) == nil {
		t.Errorf("%d records were cancelled, or the id still is pending", n)
	}
}

func TestManualLateCancellation(t *testing.T) {
	for events, want := range map[string]string{"paid expire": "paid", "expire paid": "refunded"} {
		order := &struct{ State string }{"open"}
		refund := func(o *struct{ State string }) { o.State = "refunded" }
		for event := range strings.FieldsSeq(events) {
			switch {
			case event == "expire" && order.State == "open":
				order.State = "expired"
			case event == "paid" && order.State == "open":
				order.State = "paid"
			case event == "paid" && order.State == "expired":
				refund(order)
			} // the time-out of a paid order is ignored
		}
		if order.State != want {
			t.Errorf("after %s the order is %s, want %s", events, order.State, want)
		}
	}
}

func TestManualTransaction(t *testing.T) {
	ctx, c := t.Context(), oneBroker(t).Client()
	debit, credit := client.Record{Topic: "orders"}, client.Record{Topic: "orders"}
	tx, err := c.NewTxnProducer(ctx, "checkout-1", client.TxnOptions{})
	check(t, err)
	// ...
	err = tx.Transact(ctx, func() error {
		_, err := tx.ProduceAll(ctx, []client.Record{debit, credit}, nil)
		return err
	})
	check(t, err)
}

func TestManualHandler(t *testing.T) {
	c, charged := oneBroker(t).Client(), errors.New("charged")
	placeOrder(t, c)
	ctx, stop := context.WithCancelCause(t.Context())
	defer stop(nil)
	charge := func(context.Context, []byte) error {
		stop(charged)
		return nil
	}
	err := c.Handle(ctx, client.HandlerOptions{
		GroupOptions: client.GroupOptions{Group: "billing", Topics: []string{"orders"}},
		Retry:        client.RetryPolicy{Mode: client.RetryOrdered, Delays: []time.Duration{time.Second, time.Minute}},
		Workers:      64,
	}, func(ctx context.Context, d client.Delivery) error {
		return charge(ctx, d.Value)
	})
	if context.Cause(ctx) != charged {
		t.Fatalf("the handler ended before it was called: %v", err)
	}
}

func saveUnlessRepeat(context.Context, client.Delivery) error { return nil }

func remind(ctx context.Context, d client.Delivery) error {
	if err := saveUnlessRepeat(ctx, d); err != nil {
		return err
	}
	d.Emit(client.Record{Topic: "reminders", Key: d.Key, Value: d.Value}) // also on a repeat
	return nil
}

func TestManualEmit(t *testing.T) {
	emitted, err := client.Handler(remind).Call(t.Context(), client.Delivery{Key: []byte("k")})
	if err != nil || len(emitted) != 1 || string(emitted[0].Key) != "k" {
		t.Fatalf("emitted %v, with the error %v", emitted, err)
	}
}

func TestManualBatchHandler(t *testing.T) {
	ctx, c := t.Context(), oneBroker(t).Client()
	placeOrder(t, c)
	inserted := 0
	insertAll := func(_ context.Context, batch []client.Delivery) error {
		inserted += len(batch)
		return nil
	}
	options := client.HandlerOptions{GroupOptions: client.GroupOptions{Group: "billing", Topics: []string{"orders"}, Range: client.Range{To: client.End()}}}
	err := c.HandleBatch(ctx, options, func(ctx context.Context, batch []client.Delivery) []error {
		if err := insertAll(ctx, batch); err != nil {
			return slices.Repeat([]error{err}, len(batch))
		}
		return nil
	})
	check(t, err)
	if inserted != 1 {
		t.Fatalf("%d records were inserted", inserted)
	}
}

func TestLookup(t *testing.T) {
	ctx, c := t.Context(), oneBroker(t).Client()
	p, err := c.NewProducer(client.ProducerOptions{})
	check(t, err)
	defer p.Close()
	for _, key := range []string{"order-1", "order-2", "order-1"} {
		_, err = p.Produce(ctx, client.Record{Topic: "orders", Key: []byte(key)})
		check(t, err)
	}
	found, err := c.Lookup(ctx, "orders", client.LookupOptions{Filter: wire.Filter{Key: []byte("order-1")}})
	if err != nil || len(found) != 2 {
		t.Fatalf("got %d records and %v, want 2", len(found), err)
	}
}
