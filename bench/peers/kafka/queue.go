package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/teralog/teralog/bench/peers/measure"
)

// The work queue has more workers than partitions.
const (
	queueWorkers   = 2 * partitions
	queueKeys      = 100_000
	queueValueSize = 100

	// In a backlog with a stuck key, one record in stuckEvery has that key.
	stuckKey   = "stuck"
	stuckEvery = 20

	// queueWarmUps is the number of backlogs that Kafka drains before it is measured.
	queueWarmUps = 6
)

// A backlog is a topic that share groups drain.
type backlog struct {
	setup
	topic   string
	records int
	stuck   bool
}

// measureQueue drains the same backlog in turn from Kafka, from Teralog, and from Teralog in each order.
func (r *report) measureQueue(ctx context.Context, o options, kafka, teralog setup) error {
	theirs, ours := backlog{setup: kafka, records: o.queue}, backlog{setup: teralog, records: o.queue}
	if err := errors.Join(theirs.fill(ctx), ours.fill(ctx)); err != nil {
		return err
	}
	for range queueWarmUps {
		if err := new(report).queueRun(ctx, theirs, ""); err != nil {
			return err
		}
	}
	for range o.rounds {
		if err := errors.Join(r.queueRun(ctx, theirs, ""), r.queueRun(ctx, ours, ""), r.queueRun(ctx, ours, "key"), r.queueRun(ctx, ours, "strict")); err != nil {
			return err
		}
	}
	small, large := backlog{teralog, "", o.queue / 2, true}, backlog{teralog, "", o.queue * 5, true}
	if err := errors.Join(small.fill(ctx), large.fill(ctx)); err != nil {
		return err
	}
	for range min(o.rounds, 3) {
		if err := errors.Join(r.queueMemory(ctx, small), r.queueMemory(ctx, large)); err != nil {
			return err
		}
	}
	return nil
}

func (b *backlog) fill(ctx context.Context) (err error) {
	if b.topic, err = b.newTopic(ctx, plainTopic); err != nil {
		return err
	}
	p, err := franz{b.cluster}.client(kgo.DefaultProduceTopic(b.topic), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(int32(b.batchKiB<<10)), kgo.ProducerLinger(50*time.Millisecond), kgo.UnknownTopicRetries(-1))
	if err != nil {
		return err
	}
	defer p.Close()
	var first kgo.FirstErrPromise
	random, value := rand.New(rand.NewPCG(1, 1)), make([]byte, queueValueSize)
	for i := range b.records {
		key := fmt.Appendf(nil, "order-%06d", random.IntN(queueKeys))
		if b.stuck && i%stuckEvery == 0 {
			key = []byte(stuckKey)
		}
		p.Produce(ctx, &kgo.Record{Key: key, Value: value}, first.Promise())
	}
	return first.Err()
}

func (r *report) queueRun(ctx context.Context, b backlog, order string) error {
	name := map[string]string{"": "unordered", "key": "by key", "strict": "strict"}[order]
	rate, cpu, err := b.drain(ctx, order)
	r.Add(name+", broker CPU µs/record", b.String(), cpu)
	r.Add(name+", records/s", b.String(), rate)
	log.Printf("%v: %s: %.2f µs a record, %.0f records/s", b.setup, name, cpu, rate)
	return err
}

// queueMemory notes the brokers' peak memory while one key is stuck for the whole backlog.
func (r *report) queueMemory(ctx context.Context, b backlog) error {
	for _, broker := range b.brokers {
		const resetPeak = "5" // see proc_pid_clear_refs(5)
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", broker.Process.Pid), []byte(resetPeak), 0); err != nil {
			return err
		}
	}
	_, _, failure := b.drain(ctx, "key")
	peak, err := total(b.cluster, measure.PeakBytes)
	r.Add(fmt.Sprintf("stuck key, %d records, peak resident MB per broker", b.records), b.String(), float64(peak)/1e6/float64(b.replicas))
	return errors.Join(failure, err)
}

func (b backlog) newGroup(ctx context.Context, order string) (string, error) {
	b.topics++
	group := fmt.Sprint("queue-", b.topics)
	configs := []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}}
	if order != "" {
		configs = append(configs,
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "share.order", Value: &order},
			kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "share.backoff.ms", Value: new("3600000")})
	}
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, Configs: configs},
	}}).RequestWith(ctx, b.admin)
	if err != nil {
		return "", err
	}
	b.awaitIdle() // also lets every broker learn of the settings
	return group, kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// drain has a new group finish every record but the stuck key's. It measures the middle eight
// tenths, in records per second and microseconds of the brokers' CPU per record.
func (b backlog) drain(ctx context.Context, order string) (rate, cpu float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer cancel()
	group, err := b.newGroup(ctx, order)
	if err != nil {
		return 0, 0, err
	}
	var finished atomic.Int64
	for range queueWorkers {
		c, err := franz{b.cluster}.client(kgo.ShareGroup(group), kgo.ConsumeTopics(b.topic), kgo.ShareMaxRecords(500),
			kgo.FetchMaxWait(500*time.Millisecond), kgo.DisableClientMetrics())
		if err != nil {
			return 0, 0, err
		}
		workers.Go(func() { work(ctx, c, &finished) })
	}
	all := int64(b.records)
	if b.stuck {
		all -= (all + stuckEvery - 1) / stuckEvery
	}
	mark := func(records int64) (int64, time.Time, time.Duration) {
		for finished.Load() < records && ctx.Err() == nil {
			time.Sleep(2 * time.Millisecond)
		}
		used, failure := total(b.cluster, measure.BrokerCPU)
		err = errors.Join(err, failure, ctx.Err())
		return finished.Load(), time.Now(), used
	}
	n1, t1, cpu1 := mark(all / 10)
	n2, t2, cpu2 := mark(all - all/10)
	mark(all)
	return float64(n2-n1) / t2.Sub(t1).Seconds(), (cpu2 - cpu1).Seconds() * 1e6 / float64(n2-n1), err
}

func work(ctx context.Context, c *kgo.Client, finished *atomic.Int64) {
	defer c.Close()
	for ctx.Err() == nil {
		var n int64
		for r := range c.PollFetches(ctx).RecordsAll() {
			if string(r.Key) == stuckKey {
				r.Ack(kgo.AckRelease)
			} else if r.DeliveryCount() == 1 { // the next poll accepts it
				n++
			}
		}
		finished.Add(n)
	}
}
