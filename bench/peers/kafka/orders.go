package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/teralog/teralog/bench/peers/measure"
)

// An orderLoad sends JSON order events with keys at a fixed rate, and reads them back.
type orderLoad struct {
	name       string
	rate       int // records per second, of all producers
	partitions int32
	producers  int
	readers    int // each reads everything
	linger     time.Duration
	codec      kgo.CompressionCodec
	scene      scene
}

// A scene is what a load has beyond its producers and readers.
type scene uint8

const (
	plain      scene = iota
	processing       // see process.go
	crowd            // see withCrowd
	restart          // see changes.go
	expansion        // likewise
)

var orderLoads = []orderLoad{
	{"steady", 20_000, 12, 1, 1, 20 * time.Millisecond, kgo.NoCompression(), plain},
	{"lz4", 80_000, 12, 1, 1, 100 * time.Millisecond, kgo.Lz4Compression(), plain},
	{"zstd", 60_000, 12, 1, 1, 100 * time.Millisecond, kgo.ZstdCompression(), plain},
	{"quiet", 200, 12, 1, 1, 0, kgo.NoCompression(), plain},
	{"wide", 5000, 600, 1, 1, 20 * time.Millisecond, kgo.NoCompression(), plain},
	{"fleet", 2000, 48, 200, 1, 5 * time.Millisecond, kgo.Lz4Compression(), plain},
	{"fan-out", 5000, 12, 1, 30, 20 * time.Millisecond, kgo.NoCompression(), plain},
	{"keyed", 5000, 96, 1, 1, 5 * time.Millisecond, kgo.NoCompression(), plain},
	{"exactly-once", 10_000, 12, 1, 1, 20 * time.Millisecond, kgo.NoCompression(), processing},
	{"crowded", 20_000, 12, 1, 1, 20 * time.Millisecond, kgo.NoCompression(), crowd},
	// These come last, since they leave a fourth broker and cold JVMs.
	{"expansion", 5000, 12, 1, 1, 20 * time.Millisecond, kgo.NoCompression(), expansion},
	{"restart", 5000, 12, 1, 1, 20 * time.Millisecond, kgo.NoCompression(), restart},
}

// parseLoads returns the loads with the comma-separated names, or all for "all".
func parseLoads(names string) (loads []orderLoad, err error) {
	if names == "all" {
		return slices.Clone(orderLoads), nil
	}
	for name := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(orderLoads, func(l orderLoad) bool { return l.name == strings.TrimSpace(name) })
		if i < 0 {
			return nil, fmt.Errorf("there is no load %q", name)
		}
		loads = append(loads, orderLoads[i])
	}
	return loads, nil
}

// orderEvents returns n records of about 400 bytes, the same in each run.
func orderEvents(n int) []kgo.Record {
	r, events := rand.New(rand.NewPCG(1, 1)), make([]kgo.Record, n)
	states := []string{"created", "reserved", "paid", "invoiced", "shipped", "completed"}
	for i := range events {
		items := make([]string, 1+r.IntN(5))
		for k := range items {
			items[k] = fmt.Sprintf(`{"sku":"SKU-%d","quantity":%d,"priceCents":%d,"currency":"EUR"}`,
				r.IntN(1e5), 1+r.IntN(4), r.IntN(2e4))
		}
		e := &events[i]
		e.Key = fmt.Appendf(nil, "order-%09d", r.IntN(1e9))
		e.Value = fmt.Appendf(nil,
			`{"orderId":%q,"eventType":%q,"tenantId":%d,"customerId":%d,"traceId":"%016x%016x","createdAt":%q,"items":[%s]}`,
			e.Key, states[r.IntN(len(states))], r.IntN(50), r.IntN(1e7), r.Uint64(), r.Uint64(),
			time.Unix(18e8+r.Int64N(1e5), 0).UTC().Format(time.RFC3339), strings.Join(items, ","))
	}
	return events
}

func (l orderLoad) cpuFigure() string { return l.name + ", broker CPU µs/record" }

// measureOrders warms Kafka up, and then alternates between the systems under each load.
func (r *report) measureOrders(ctx context.Context, o options, setups []setup) error {
	for _, l := range orderLoads[:3] { // each codec, in many small requests
		l.rate, l.linger = 5000, 10*time.Millisecond
		if err := warmUpKafka(ctx, setups, l, 60); err != nil {
			return err
		}
	}
	for _, l := range o.loads {
		if err := r.alternate(ctx, o, setups, l); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
	}
	var err error
	for i, s := range setups {
		if s.name != floorName && (i == 0 || s.cluster != setups[i-1].cluster) { // the floor's brokers have ended
			err = errors.Join(err, r.conclude(ctx, s))
		}
	}
	return err
}

// warmUpKafka lets the JVM compile what l uses. Kafka is the first of the setups, if it is among them.
func warmUpKafka(ctx context.Context, setups []setup, l orderLoad, seconds int) error {
	if setups[0].name != kafkaName {
		return nil
	}
	return new(report).orders(ctx, setups[0], l, minSeconds, seconds)
}

// alternate measures l on the systems in turn.
func (r *report) alternate(ctx context.Context, o options, setups []setup, l orderLoad) error {
	inTurn := func(run func(setup) error) error {
		for range o.rounds {
			for _, s := range setups {
				if err := run(s); err != nil {
					return err
				}
			}
			r.compareWithFloor(setups, l)
		}
		return nil
	}
	steady := func(kafkaSeconds int) error {
		if err := warmUpKafka(ctx, setups, l, kafkaSeconds); err != nil {
			return err
		}
		return inTurn(func(s setup) error { return r.orders(ctx, s, l, o.warmUp, o.seconds) })
	}
	switch l.scene {
	case restart, expansion:
		return inTurn(func(s setup) error { return r.ordersThroughChange(ctx, s, l) })
	case crowd:
		return withCrowds(ctx, setups, func() error { return steady(10) })
	case processing: // no other load has warmed Kafka's coordinators
		return steady(60)
	}
	return steady(10)
}

// compareWithFloor adds the ratios of the round that has just ended. The floor is the last of the setups, if it is among them.
func (r *report) compareWithFloor(setups []setup, l orderLoad) {
	others, floor := setups[:len(setups)-1], setups[len(setups)-1]
	if floor.name != floorName {
		return
	}
	for _, s := range others {
		r.AddRatio(l.name+", broker CPU over the floor's", l.cpuFigure(), s.String(), floor.String())
	}
}

// orders measures l on a new topic, after a warm-up that outlasts the topic's first checkpoints.
func (r *report) orders(ctx context.Context, s setup, l orderLoad, warmUpSeconds, seconds int) error {
	spec := s.system.topic(l.partitions)
	syscall.Sync()
	defer s.awaitIdle()
	run := func(input, output string) error {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Minute+time.Duration(warmUpSeconds+seconds)*time.Second)
		defer cancel()
		clients := orderClients{load: l, events: orderEvents(20_000)}
		defer clients.close()
		if err := clients.connect(ctx, franz{s.cluster}.client, input, output); err != nil {
			return err
		}
		if _, err := clients.send(ctx, warmUpSeconds*l.rate); err != nil {
			return err
		}
		clients.ages.take()
		before, err1 := total(s.cluster, measure.BrokerCPU)
		got, err2 := clients.send(ctx, seconds*l.rate)
		after, err3 := total(s.cluster, measure.BrokerCPU)
		if err := errors.Join(err1, err2, err3); err != nil {
			return err
		}
		cost := (after - before).Seconds() * 1e6 / float64(seconds*l.rate)
		r.Add(l.cpuFigure(), s.String(), cost)
		r.Add(l.name+", records/s", s.String(), got.rate)
		r.Add(l.name+", ack P50, ms", s.String(), got.p50.Seconds()*1e3)
		r.Add(l.name+", ack P99, ms", s.String(), got.p99.Seconds()*1e3)
		if ages := clients.ages.take(); len(ages) > 0 {
			r.Add(l.name+", end-to-end P50, ms", s.String(), ages.Percentile(50).Seconds()*1e3)
			r.Add(l.name+", end-to-end P99, ms", s.String(), ages.Percentile(99).Seconds()*1e3)
		}
		log.Printf("%v: %s: %.1f µs a record, P99 %v", s, l.name, cost, got.p99)
		return nil
	}
	return s.withTopic(ctx, spec, func(input string) error {
		if l.scene != processing {
			return run(input, input)
		}
		return s.withTopic(ctx, spec, func(output string) error {
			stop, err := startProcessor(ctx, franz{s.cluster}, l, input, output)
			if err != nil {
				return err
			}
			return errors.Join(run(input, output), stop())
		})
	})
}

// orderClients are the producers and readers of one run.
type orderClients struct {
	load               orderLoad
	events             []kgo.Record
	producers, readers []*kgo.Client
	unread             atomic.Int64 // summed over the readers
	ages               recordAges   // at the readers, if a processor is in between
}

func (c *orderClients) connect(ctx context.Context, dial func(...kgo.Opt) (*kgo.Client, error), input, output string) error {
	for range c.load.producers {
		p, err := dial(kgo.DefaultProduceTopic(input), kgo.ProducerLinger(c.load.linger), kgo.DisableClientMetrics(),
			kgo.ProducerBatchCompression(c.load.codec), kgo.MaxBufferedRecords(100_000), kgo.UnknownTopicRetries(-1))
		if err != nil {
			return err
		}
		c.producers = append(c.producers, p)
	}
	isolation := kgo.ReadUncommitted()
	if c.load.scene == processing {
		isolation = kgo.ReadCommitted()
	}
	for range c.load.readers {
		reader, err := dial(kgo.ConsumeTopics(output), kgo.FetchIsolationLevel(isolation), kgo.FetchMaxWait(500*time.Millisecond), kgo.DisableClientMetrics())
		if err != nil {
			return err
		}
		c.readers = append(c.readers, reader)
		go c.read(ctx, reader)
	}
	return nil
}

func (c *orderClients) read(ctx context.Context, reader *kgo.Client) {
	for ctx.Err() == nil {
		fetches := reader.PollFetches(ctx)
		if fetches.IsClientClosed() {
			return
		}
		if c.load.scene == processing {
			c.ages.add(fetches)
		}
		c.unread.Add(-int64(fetches.NumRecords()))
	}
}

// send writes n records, and returns once every reader has them.
func (c *orderClients) send(ctx context.Context, n int) (outcome, error) {
	c.unread.Add(int64(n * len(c.readers)))
	start, sent := time.Now(), 0
	latencies, err := measure.Pace(ctx, n, c.load.rate, func(done func(error)) {
		record := c.events[sent%len(c.events)]
		c.producers[sent%len(c.producers)].Produce(ctx, &record, func(_ *kgo.Record, err error) { done(err) })
		sent++
	})
	if err != nil {
		return outcome{}, err
	}
	rate := float64(n) / time.Since(start).Seconds()
	for c.unread.Load() != 0 && ctx.Err() == nil {
		time.Sleep(time.Millisecond)
	}
	return outcome{rate: rate, p50: latencies.Percentile(50), p99: latencies.Percentile(99),
		p999: latencies[len(latencies)*999/1000], longest: latencies.Percentile(100)}, ctx.Err()
}

func (c *orderClients) close() {
	for _, client := range slices.Concat(c.producers, c.readers) {
		client.Close()
	}
}
