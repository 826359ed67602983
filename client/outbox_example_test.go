package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// A relay sends the rows of an outbox, and deletes each once it is acknowledged. After a crash it
// sends some of them again, which a topic with dedup.header stores only once.
func Example_outbox() {
	addr, stop := startBroker()
	defer stop()
	ctx := context.Background()
	c, err := client.New(client.Options{Servers: []string{addr}})
	if err != nil {
		log.Panic(err)
	}
	defer c.Close()
	settings := []wire.Setting{{Key: "dedup.header", Value: "id"}, {Key: "dedup.window", Value: "1h"}}
	if _, err := c.CreateTopic(ctx, client.TopicSpec{Name: "orders", Partitions: 1, Settings: settings}); err != nil {
		log.Panic(err)
	}

	type row struct{ id, order, event string }
	relay := func(outbox ...row) {
		p, err := c.NewProducer(client.ProducerOptions{})
		if err != nil {
			log.Panic(err)
		}
		defer p.Close()
		for _, r := range outbox {
			ack, err := p.Produce(ctx, client.Record{
				Topic: "orders", Key: []byte(r.order), Value: []byte(r.event),
				Headers: []wire.Header{{Key: []byte("id"), Value: []byte(r.id)}},
			})
			if err != nil {
				log.Panic(err) // the row stays for the next run
			}
			fmt.Println(r.event, ack.Repeat)
		}
	}
	paid, shipped := row{"e-1", "order-17", "paid"}, row{"e-2", "order-17", "shipped"}
	relay(paid) // it crashes before it has deleted the row
	relay(paid, shipped)
	// Output:
	// paid false
	// paid true
	// shipped false
}
