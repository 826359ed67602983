package client_test

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"time"

	"github.com/teralog/teralog/client"
)

// connectWithTopics returns a client of a new broker that has the topics.
func connectWithTopics(topics ...string) (c *client.Client, stop func()) {
	addr, stopBroker := startBroker()
	c, err := client.New(client.Options{Servers: []string{addr}})
	for i := 0; i < len(topics) && err == nil; i++ {
		_, err = c.CreateTopic(context.Background(), client.TopicSpec{Name: topics[i], Partitions: 1})
	}
	if err != nil {
		log.Panic(err)
	}
	return c, func() { c.Close(); stopBroker() }
}

// printCommitted waits for the first n committed records of a topic.
func printCommitted(c *client.Client, topic string, n int) {
	x, err := c.NewConsumer(client.ConsumerOptions{ReadCommitted: true, MaxRecords: 1})
	if err != nil {
		log.Panic(err)
	}
	defer x.Close()
	if err := x.AssignTopic(context.Background(), topic, client.Range{}); err != nil {
		log.Panic(err)
	}
	for range n {
		records, err := x.Poll(context.Background())
		if err != nil {
			log.Panic(err)
		}
		fmt.Printf("%s: %s\n", topic, records[0].Value)
	}
}

// An order and its expiry are stored together or not at all.
func ExampleTxnProducer_Transact() {
	c, stop := connectWithTopics("orders", "expiries")
	defer stop()
	ctx := context.Background()

	tx, err := c.NewTxnProducer(ctx, "checkout-1", client.TxnOptions{})
	if err != nil {
		log.Panic(err)
	}
	defer tx.Close()
	err = tx.Transact(ctx, func() error {
		if err := tx.ProduceAsync(ctx, client.Record{Topic: "orders", Value: []byte("o-17 placed")}, nil); err != nil {
			return err
		}
		_, err := tx.Schedule(ctx, client.Record{Topic: "expiries", Value: []byte("cancel o-17 if unpaid")}, time.Now().Add(50*time.Millisecond))
		return err
	})
	if err != nil {
		log.Panic(err)
	}

	printCommitted(c, "orders", 1)
	printCommitted(c, "expiries", 1)
	// Output:
	// orders: o-17 placed
	// expiries: cancel o-17 if unpaid
}

func ExampleClient_Process() {
	c, stop := connectWithTopics("words", "shouts")
	defer stop()
	ctx := context.Background()
	p, err := c.NewProducer(client.ProducerOptions{})
	if err == nil {
		_, err = p.Produce(ctx, client.Record{Topic: "words", Value: []byte("exactly once")})
	}
	if err != nil {
		log.Panic(err)
	}

	options := client.ProcessOptions{
		TxnID: "shouter-1",
		// Without Range, Process runs until ctx ends.
		Group: client.GroupOptions{Group: "shouters", Topics: []string{"words"}, Range: client.Range{To: client.End()}},
	}
	err = c.Process(ctx, options, func(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
		for _, m := range in {
			if err := tx.ProduceAsync(ctx, client.Record{Topic: "shouts", Key: m.Key, Value: bytes.ToUpper(m.Value)}, nil); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		log.Panic(err)
	}

	printCommitted(c, "shouts", 1)
	// Output: shouts: EXACTLY ONCE
}
