package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"slices"
	"time"

	"github.com/teralog/teralog/client"
)

// connectWithOrders returns a client of a new broker whose topic "orders" has a record for each key.
func connectWithOrders(keys ...string) (c *client.Client, stop func()) {
	c, stop = connectWithTopics("orders")
	p, err := c.NewProducer(client.ProducerOptions{})
	for i := 0; i < len(keys) && err == nil; i++ {
		_, err = p.Produce(context.Background(), client.Record{Topic: "orders", Key: []byte(keys[i])})
	}
	if err != nil {
		log.Panic(err)
	}
	return c, stop
}

// The members of a group share the partitions, and resume at the group's committed offsets.
func ExampleGroupConsumer() {
	c, stop := connectWithOrders("o-1", "o-2", "o-3")
	defer stop()
	ctx := context.Background()

	g, err := c.NewGroupConsumer(client.GroupOptions{
		Group:  "billing",
		Topics: []string{"orders"},
		Range:  client.Range{To: client.End()}, // without it, Poll waits for new records
	})
	if err != nil {
		log.Panic(err)
	}
	for {
		// Poll declares the records of the previous call processed, so they can be committed.
		records, err := g.Poll(ctx)
		if errors.Is(err, client.ErrEnd) {
			break
		}
		if err != nil {
			log.Panic(err)
		}
		for _, r := range records {
			fmt.Printf("billed %s\n", r.Key)
		}
	}
	if err := g.Close(); err != nil { // it commits and leaves the group
		log.Panic(err)
	}
	// Output:
	// billed o-1
	// billed o-2
	// billed o-3
}

// A record that fails is retried. After a permanent error or the last retry it becomes a dead letter.
func ExampleClient_Handle() {
	c, stop := connectWithOrders("o-1", "o-2", "o-3")
	defer stop()

	options := client.HandlerOptions{
		// Without Range, Handle runs until its context ends.
		GroupOptions: client.GroupOptions{Group: "billing", Topics: []string{"orders"}, Range: client.Range{To: client.End()}},
		Retry:        client.RetryPolicy{Delays: []time.Duration{10 * time.Millisecond, time.Second}},
		OnFailure: func(f client.Failure) {
			fmt.Printf("%s failed: %v (dead letter: %t)\n", f.Key, f.Err, f.DeadLetter)
		},
	}
	err := c.Handle(context.Background(), options, func(ctx context.Context, d client.Delivery) error {
		switch key := string(d.Key); {
		case key == "o-2" && d.Attempt == 1:
			return errors.New("the bank is busy")
		case key == "o-3":
			return client.Permanent(errors.New("no such account"))
		}
		fmt.Printf("charged %s\n", d.Key) // a record can come again, so this must be safe to repeat
		return nil
	})
	if err != nil {
		log.Panic(err)
	}
	// Output:
	// charged o-1
	// o-2 failed: the bank is busy (dead letter: false)
	// charged o-2
	// o-3 failed: no such account (dead letter: true)
}

// One call stores many records, as one statement of a database would.
func ExampleClient_HandleBatch() {
	c, stop := connectWithOrders("o-1", "o-2", "o-3")
	defer stop()

	table := map[string][]byte{} // with several Workers it would need a lock
	insertAll := func(ctx context.Context, batch []client.Delivery) error {
		for _, d := range batch {
			table[string(d.Key)] = d.Value
		}
		return nil
	}

	options := client.HandlerOptions{
		// Without Range, HandleBatch runs until its context ends.
		GroupOptions: client.GroupOptions{Group: "archive", Topics: []string{"orders"}, Range: client.Range{To: client.End()}},
		MaxBatch:     500,
		// The last attempt is made alone, so one bad record makes no dead letters of the others.
		Retry: client.RetryPolicy{Delays: []time.Duration{time.Second}},
	}
	err := c.HandleBatch(context.Background(), options, func(ctx context.Context, batch []client.Delivery) []error {
		if err := insertAll(ctx, batch); err != nil {
			return slices.Repeat([]error{err}, len(batch)) // an outcome for each record
		}
		return nil
	})
	if err != nil {
		log.Panic(err)
	}
	fmt.Println(len(table), "orders stored")
	// Output: 3 orders stored
}
