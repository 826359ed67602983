package torture

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const (
	probeEvery  = 200 * time.Millisecond // between the records of a partition
	sampleEvery = 50 * time.Millisecond
)

// probes are the clients whose stalls are measured during one lasting fault. They
// have default time-outs, and each starts from one broker's address. Their topics
// are new, so that every broker leads a partition of each.
type probes struct {
	ctx     context.Context
	fail    context.CancelCauseFunc
	running sync.WaitGroup
	dialer  wire.Dialer
	prefix  string // of topics, groups and transactional ids
	size    int32  // the number of brokers, and of partitions per topic
	topics  []wire.TopicID
	streams []*stream
}

// startProbes returns once every stream advances.
func (t *torture) startProbes(ctx context.Context) (_ *probes, err error) {
	t.probeRuns++
	p := &probes{dialer: t.clients, prefix: fmt.Sprintf("probe%d-", t.probeRuns), size: int32(t.size)}
	for _, name := range []string{"in", "out", "delayed", "kafka-in", "kafka-out"} {
		id, err := t.admin.CreateTopic(ctx, client.TopicSpec{Name: p.prefix + name, Partitions: p.size})
		if err != nil {
			return nil, err
		}
		p.topics = append(p.topics, id)
	}
	p.ctx, p.fail = context.WithCancelCause(ctx)
	for i, n := range t.nodes {
		p.startProducers(n.addr, int32(i))
		p.startReader(n.addr, "consume", "in", "")
		p.startCopier(n.addr, fmt.Sprint(p.prefix, "copier", n.id))
	}
	p.startReader(t.addr, "delay", "delayed", "")
	for _, w := range t.extra {
		p.streams = append(p.streams, &stream{workload: workloads[w.row].name, part: "as a whole", limit: stallLimit, progress: w.progress})
	}
	if err = t.kafkaLoad.start(p, t.nodes); err == nil {
		err = t.await(p.ctx, 2*recoverLimit, "the probes to start", func() bool {
			return !slices.ContainsFunc(p.streams, func(s *stream) bool { return s.progress() == 0 })
		})
	}
	if err = cmp.Or(context.Cause(p.ctx), err); err != nil {
		p.stop()
		return nil, err
	}
	return p, nil
}

// counter adds a stream and returns its progress.
func (p *probes) counter(workload, part string, limit time.Duration) *atomic.Int64 {
	n := new(atomic.Int64)
	p.streams = append(p.streams, &stream{workload: workload, part: part, limit: limit, progress: n.Load})
	return n
}

// run gives work a client of its own. If work ends before stop, the probes fail.
func (p *probes) run(name, server string, work func(*client.Client) error) {
	p.running.Go(func() {
		c, err := client.New(client.Options{Servers: []string{server}, Name: "torture-probe", Dialer: p.dialer})
		if err == nil {
			defer c.Close()
			err = work(c)
		}
		p.fail(fmt.Errorf("%s: %w", name, err))
	})
}

func (p *probes) startProducers(server string, partition int32) {
	start := func(workload, topic string, send func(*client.Producer, client.Record) error) {
		acked := p.counter(workload, fmt.Sprint("writing partition ", partition), stallLimit)
		p.run(workload, server, func(c *client.Client) error {
			producer, err := c.NewProducer(client.ProducerOptions{})
			if err != nil {
				return err
			}
			defer producer.Discard()
			for ; p.ctx.Err() == nil; time.Sleep(probeEvery) {
				if err := send(producer, client.Record{Topic: p.prefix + topic, Partition: partition, Pinned: true, Value: fmt.Append(nil, acked.Load())}); err != nil {
					return err
				}
				acked.Add(1)
			}
			return p.ctx.Err()
		})
	}
	start("produce", "in", func(producer *client.Producer, r client.Record) error {
		_, err := producer.Produce(p.ctx, r)
		return err
	})
	start("delay", "delayed", func(producer *client.Producer, r client.Record) error {
		_, err := producer.ScheduleAll(p.ctx, []client.DelayedRecord{{Record: r, After: time.Millisecond}})
		return err
	})
}

// startReader expects the records with a key to count up from 0 in each partition.
func (p *probes) startReader(server, workload, topic, key string) {
	var read []*atomic.Int64
	for n := range p.size {
		read = append(read, p.counter(workload, fmt.Sprintf("reading partition %d by way of %s", n, server), stallLimit))
	}
	p.run(workload, server, func(c *client.Client) error {
		return readCommitted(p.ctx, c, p.prefix+topic, client.Range{}, func(m *client.Message) error {
			if string(m.Key) != key {
				return nil
			}
			if want := read[m.Partition].Add(1) - 1; string(m.Value) != fmt.Sprint(want) {
				return fmt.Errorf("%s/%d has record %s at offset %d, want %d", m.Topic, m.Partition, m.Value, m.Offset, want)
			}
			return nil
		})
	})
}

// startCopier copies the input in transactions, as the only member of a group.
func (p *probes) startCopier(server, name string) {
	p.startReader(server, "transact", "out", name)
	p.run("transact", server, func(c *client.Client) error {
		o := client.ProcessOptions{TxnID: name, Group: client.GroupOptions{Group: name, Topics: []string{p.prefix + "in"}}}
		return c.Process(p.ctx, o, func(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
			time.Sleep(probeEvery)
			for _, m := range in {
				if err := tx.ProduceAsync(ctx, client.Record{Topic: p.prefix + "out", Partition: m.Partition, Pinned: true, Key: []byte(name), Value: m.Value}, nil); err != nil {
					return err
				}
			}
			return nil
		})
	})
}

// watch returns each workload's longest stall, once every stream has advanced at
// least hold into the fault. A pause of this process does not count.
func (p *probes) watch(hold time.Duration) (map[string]time.Duration, error) {
	meter := newStallMeter(p.streams)
	for now, last := time.Duration(0), time.Now(); p.ctx.Err() == nil; {
		time.Sleep(sampleEvery)
		now, last = now+min(time.Since(last), 10*sampleEvery), time.Now()
		if since, err := meter.sample(now); err != nil || since >= hold {
			return meter.longest, err
		}
	}
	return meter.longest, context.Cause(p.ctx)
}

func (p *probes) stop() {
	p.fail(nil)
	p.running.Wait()
}

func (p *probes) deleteTopics(ctx context.Context, c *client.Client) error {
	for _, id := range p.topics {
		if err := c.DeleteTopic(ctx, id); err != nil {
			return err
		}
	}
	return nil
}
