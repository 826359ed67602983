package main

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// franz drives either system with franz-go: idempotent, acks=all, uncompressed.
type franz struct{ *cluster }

func (f franz) client(options ...kgo.Opt) (*kgo.Client, error) {
	// Short back-offs, so that failover time is the cluster's and not the client's.
	return kgo.NewClient(append(options, kgo.SeedBrokers(f.seeds...), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }))...)
}

func (f franz) produce(ctx context.Context, l load) (outcome, error) {
	options := []kgo.Opt{
		kgo.DefaultProduceTopic(l.topic), kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(int32(f.batchKiB << 10)),
		kgo.MaxBufferedRecords(8 << 20 / l.size), kgo.RecordPartitioner(kgo.StickyPartitioner()),
	}
	var latencies []time.Duration
	if l.rate > 0 {
		options, latencies = append(options, kgo.ProducerLinger(0)), make([]time.Duration, l.records)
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
	start := time.Now()
	for i := 0; i < l.records && ctx.Err() == nil; i++ {
		done := check
		if l.rate > 0 { // latency counts from when the record was due
			due := start.Add(time.Duration(i) * time.Second / time.Duration(l.rate))
			time.Sleep(time.Until(due))
			done = func(r *kgo.Record, err error) {
				latencies[i] = time.Since(due)
				check(r, err)
			}
		}
		client.Produce(ctx, &kgo.Record{Value: value}, done)
	}
	if client.Flush(ctx); ctx.Err() != nil {
		return outcome{}, context.Cause(ctx)
	}
	o := outcome{rate: float64(l.records) / time.Since(start).Seconds()}
	if l.rate > 0 {
		latencies = latencies[l.rate:] // the first second connects
		slices.Sort(latencies)
		n := len(latencies)
		o.p50, o.p99, o.longest = latencies[n/2], latencies[n*99/100], latencies[n-1]
	}
	return o, nil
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
