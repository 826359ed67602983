package main

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/teralog/teralog/bench/peers/measure"
)

// commitInterval is the default of Kafka Streams for exactly-once processing.
const commitInterval = 100 * time.Millisecond

// startProcessor copies input to output exactly once. The copies keep their timestamps.
func startProcessor(ctx context.Context, f franz, l orderLoad, input, output string) (stop func() error, _ error) {
	session, err := kgo.NewGroupTransactSession(f.with(kgo.TransactionalID(input), kgo.ConsumerGroup(input), kgo.ConsumeTopics(input),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DefaultProduceTopic(output), kgo.ProducerLinger(l.linger),
		kgo.ProducerBatchCompression(l.codec), kgo.MaxBufferedRecords(100_000), kgo.UnknownTopicRetries(-1), kgo.DisableClientMetrics())...)
	if err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(ctx)
	failure := make(chan error, 1)
	go func() {
		var err error
		for err == nil && running.Err() == nil {
			err = transact(ctx, session)
		}
		failure <- err
	}()
	return func() error {
		defer session.Close()
		cancel()
		return <-failure
	}, nil
}

// transact copies what arrives within one commitInterval.
func transact(ctx context.Context, session *kgo.GroupTransactSession) error {
	if err := session.Begin(); err != nil {
		return err
	}
	interval, cancel := context.WithTimeout(ctx, commitInterval)
	defer cancel()
	writes := kgo.AbortingFirstErrPromise(session.Client())
	for interval.Err() == nil {
		session.PollFetches(interval).EachRecord(func(r *kgo.Record) {
			session.Produce(ctx, &kgo.Record{Key: r.Key, Value: r.Value, Timestamp: r.Timestamp}, writes.Promise())
		})
	}
	failure := errors.Join(session.Client().Flush(ctx), writes.Err())
	_, err := session.End(ctx, failure == nil)
	return errors.Join(failure, err)
}

// recordAges collects how old records are when they are read. It is safe for concurrent use.
type recordAges struct {
	mu  sync.Mutex
	all measure.Latencies
}

func (a *recordAges) add(fetches kgo.Fetches) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	fetches.EachRecord(func(r *kgo.Record) { a.all = append(a.all, now.Sub(r.Timestamp)) })
}

// take returns those since the last call, which may be none.
func (a *recordAges) take() (all measure.Latencies) {
	a.mu.Lock()
	defer a.mu.Unlock()
	all, a.all = a.all, nil
	slices.Sort(all)
	return all
}
