package main

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/teralog/teralog/bench/peers/measure"
)

// franz drives either system with franz-go: idempotent, acks=all, uncompressed.
type franz struct{ *cluster }

func (f franz) client(options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(f.with(options...)...)
}

// with adds the brokers, and short back-offs, so that failover time is the cluster's and not the client's.
func (f franz) with(options ...kgo.Opt) []kgo.Opt {
	return append(options, kgo.SeedBrokers(f.seeds...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))
}

func (f franz) produce(ctx context.Context, l load) (outcome, error) {
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(l.topic), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(int32(f.batchKiB << 10)),
		kgo.MaxBufferedRecords(8 << 20 / l.size), kgo.RecordPartitioner(kgo.StickyPartitioner()),
		kgo.UnknownTopicRetries(200), // a busy broker learns of a new topic late
	}
	if l.rate > 0 {
		options = append(options, kgo.ProducerLinger(0))
	}
	client, err := f.client(options...)
	if err != nil {
		return outcome{}, err
	}
	defer client.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	check := func(_ *kgo.Record, err error) {
		if err != nil {
			fail(err)
		}
	}
	value := make([]byte, l.size)
	rand.Read(value)
	if l.rate > 0 {
		latencies, err := measure.Pace(ctx, l.records, l.rate, func(done func(error)) {
			client.Produce(ctx, &kgo.Record{Value: value}, func(_ *kgo.Record, err error) { done(err) })
		})
		if err != nil {
			return outcome{}, err
		}
		return outcome{p50: latencies.Percentile(50), p99: latencies.Percentile(99), longest: latencies.Percentile(100)}, nil
	}
	start := time.Now()
	for i := 0; i < l.records && ctx.Err() == nil; i++ {
		client.Produce(ctx, &kgo.Record{Value: value}, check)
	}
	client.Flush(ctx)
	return outcome{rate: float64(l.records) / time.Since(start).Seconds()}, context.Cause(ctx)
}

func (f franz) consume(ctx context.Context, l load) (outcome, error) {
	client, err := f.client(kgo.ConsumeTopics(l.topic))
	if err != nil {
		return outcome{}, err
	}
	defer client.Close()
	start := time.Now()
	for n := 0; n < l.records; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return outcome{}, err
		}
		n += fetches.NumRecords()
	}
	return outcome{rate: float64(l.records) / time.Since(start).Seconds()}, nil
}
