package main

import (
	"context"
	"hash/maphash"
	"sync"

	"github.com/apache/pulsar-client-go/pulsar"
	"github.com/apache/pulsar-client-go/pulsar/log"
)

// A pulsarTopic has a Key_Shared subscription, and takes the time-outs as delayed messages.
type pulsarTopic struct {
	brokers
	load         load
	server, name string
}

// connect returns a client with a producer, which closes with it. The producer
// does not batch, since under Key_Shared a batch must not mix keys.
func (t pulsarTopic) connect() (pulsar.Client, pulsar.Producer, error) {
	c, err := pulsar.NewClient(pulsar.ClientOptions{URL: "pulsar://" + t.server, Logger: log.DefaultNopLogger()})
	if err != nil {
		return nil, nil, err
	}
	p, err := c.CreateProducer(pulsar.ProducerOptions{Topic: t.name, DisableBatching: true})
	if err != nil {
		c.Close()
		return nil, nil, err
	}
	return c, p, nil
}

func (t pulsarTopic) startShop(ctx context.Context, fail func(error)) (func(string, event), func(), error) {
	c, p, err := t.connect()
	if err != nil {
		return nil, nil, err
	}
	acknowledged := func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) {
		if err != nil {
			fail(err)
		}
	}
	send := func(order string, e event) {
		p.SendAsync(ctx, &pulsar.ProducerMessage{Key: order, Payload: e}, acknowledged)
	}
	return send, c.Close, nil
}

// startInstance sets time-outs but cancels none, which Pulsar cannot do.
func (t pulsarTopic) startInstance(ctx context.Context, handled func(string, event), fail func(error)) (func(), error) {
	c, p, err := t.connect()
	if err != nil {
		return nil, err
	}
	consumer, err := c.Subscribe(pulsar.ConsumerOptions{Topic: t.name, SubscriptionName: t.name, Type: pulsar.KeyShared})
	if err != nil {
		c.Close()
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	acknowledge := func(m pulsar.Message, err error) {
		if err == nil {
			err = consumer.Ack(m)
		}
		if err != nil && ctx.Err() == nil {
			fail(err)
		}
	}
	handle := func(m pulsar.Message) {
		handled(m.Key(), m.Payload())
		if !t.load.timeouts || event(m.Payload()).step() != created {
			acknowledge(m, nil)
			return
		}
		timeout := &pulsar.ProducerMessage{Key: m.Key(), Payload: []byte("timeout"), DeliverAfter: timeoutDelay}
		p.SendAsync(ctx, timeout, func(_ pulsar.MessageID, _ *pulsar.ProducerMessage, err error) { acknowledge(m, err) })
	}
	var running sync.WaitGroup
	queues := make([]chan pulsar.Message, t.load.workers)
	for i := range queues {
		queues[i] = make(chan pulsar.Message, 100)
		running.Go(func() {
			for m := range queues[i] {
				if ctx.Err() == nil {
					handle(m)
				}
			}
		})
	}
	running.Go(func() { dispatch(ctx, consumer, queues) })
	return func() {
		cancel()
		running.Wait()
		c.Close()
	}, nil
}

// dispatch gives all messages of a key to the same worker, which keeps their order. It closes the queues when ctx ends.
func dispatch(ctx context.Context, consumer pulsar.Consumer, queues []chan pulsar.Message) {
	seed := maphash.MakeSeed()
	for {
		select {
		case m := <-consumer.Chan():
			queues[maphash.String(seed, m.Key())%uint64(len(queues))] <- m.Message
		case <-ctx.Done():
			for _, q := range queues {
				close(q)
			}
			return
		}
	}
}
