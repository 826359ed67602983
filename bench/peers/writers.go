package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/teralog/teralog/client"
)

func connectTeralog(ctx context.Context, s *server, value []byte) (w writer, err error) {
	c, err := client.New(client.Options{Servers: []string{s.addr}})
	if err != nil {
		return w, err
	}
	context.AfterFunc(ctx, func() { c.Close() })
	record := client.Record{Topic: "paced", Value: value}
	if _, err := c.CreateTopic(ctx, client.TopicSpec{Name: record.Topic, Partitions: 1, Replication: int16(len(s.all()))}); err != nil {
		return w, err
	}
	topics, err := c.DescribeTopics(ctx, record.Topic)
	if err != nil {
		return w, err
	}
	p, err := c.NewProducer(client.ProducerOptions{})
	return writer{
		leader: int(topics[0].Partitions[0].Leader) - 1,
		send: func(done func(error)) {
			if err := p.ProduceAsync(ctx, record, func(_ client.Ack, err error) { done(err) }); err != nil {
				done(err)
			}
		},
		write: func() error {
			_, err := p.Produce(ctx, record)
			return err
		},
	}, err
}

// natsRetry is short, so that failover time is the cluster's and not the client's.
const natsRetry = 50 * time.Millisecond

func (j *jet) connect(ctx context.Context, s *server, value []byte) (w writer, err error) {
	if len(s.others) > 0 {
		state, err := j.describe(ctx, s)
		if err != nil {
			return w, err
		}
		if _, err := fmt.Sscanf(state.Cluster.Leader, "n%d", &w.leader); err != nil {
			return w, fmt.Errorf("leader %q: %w", state.Cluster.Leader, err)
		}
	}
	conn, err := nats.Connect(s.addr, nats.ReconnectWait(natsRetry), nats.MaxReconnects(-1))
	if err != nil {
		return w, err
	}
	context.AfterFunc(ctx, conn.Close)
	var waiting sync.Map // callbacks by message
	finish := func(_ jetstream.JetStream, m *nats.Msg, err error) {
		if done, ok := waiting.LoadAndDelete(m); ok {
			done.(func(error))(err)
		}
	}
	js, err := jetstream.New(conn, jetstream.WithPublishAsyncErrHandler(finish),
		jetstream.WithPublishAsyncAckHandler(func(js jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) { finish(js, m, nil) }))
	w.send = func(done func(error)) {
		m := &nats.Msg{Subject: stream, Data: value}
		waiting.Store(m, done)
		if _, err := js.PublishMsgAsync(m, jetstream.WithStallWait(time.Minute)); err != nil {
			finish(js, m, err)
		}
	}
	w.write = func() error {
		for id := nats.NewInbox(); ; time.Sleep(natsRetry) {
			attempt, cancel := context.WithTimeout(ctx, 2*natsRetry)
			_, err := js.Publish(attempt, stream, value, jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
			if cancel(); err == nil || ctx.Err() != nil {
				return err
			}
		}
	}
	return w, err
}
