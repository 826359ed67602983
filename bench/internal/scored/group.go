package scored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const groupHelp = `Usage: teralog bench group [flags]

Measures consumer groups:
  rebalance  the longest delivery while a member joins and leaves a busy group
  rate       a group's consume rate against an assigned consumer's
  workers    64 handler workers on one partition against one
  start      until members that start together have all partitions of a wide topic
  latency    end-to-end P50 on the wide topic against a narrow one

The last two use fewer replicas, and say so, if ulimit -n is too low for the wide topic.

  teralog bench group
  teralog bench group --only start --crowd 1000 --wide 10000
`

// A groupBench measures on one cluster.
type groupBench struct {
	*loadgen.Target
	l                             *loadgen.Load
	p                             *client.Producer
	members, crowd, wide, records int
	replicas                      int // of new topics
}

// RunGroup is the command `teralog bench group`.
func RunGroup(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("group", groupHelp, 12)
	b, only := &groupBench{l: l}, "all"
	f.Var(cmdline.OneOf(&only, "all", "rebalance", "rate", "workers", "start", "latency"), "only", "measure one figure; see above")
	f.IntVar(&b.members, "members", 100, "members of the busy group, with two partitions each")
	f.IntVar(&b.crowd, "crowd", 1000, "members that start together")
	f.IntVar(&b.wide, "wide", 10_000, "partitions of the wide topic")
	f.IntVar(&b.records, "records", 4_000_000, "100-byte records for the consume rate")
	parts := []struct {
		name    string
		measure func(context.Context) ([]Score, error)
	}{{"rebalance", b.rebalance}, {"rate", b.rate}, {"workers", b.workers}, {"start", b.crowdStart}, {"latency", b.latency}}
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		if b.members < 1 || b.crowd < 1 || b.wide < b.crowd || b.records < 10_000 {
			return nil, cmdline.Usage(errors.New("--members and --crowd must be at least 1, --wide at least --crowd, and --records at least 10000"))
		}
		display := loadgen.NewDisplay(notes, l.Quiet)
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			b.Target, b.replicas = t, cmp.Or(max(l.Replicas, 0), min(l.Nodes, 3))
			if b.p, err = t.Client.NewProducer(client.ProducerOptions{}); err != nil {
				return nil, err
			}
			defer b.p.Close()
			for _, part := range parts {
				if only == "all" || only == part.name {
					display.Say("measuring %s", part.name)
					measured, err := part.measure(ctx)
					if scores = append(scores, measured...); err != nil {
						return nil, fmt.Errorf("%s: %w", part.name, err)
					}
				}
			}
			return scores, nil
		})
	})
}

// topicOf returns a topic with that many partitions, which it creates at first use.
func (b *groupBench) topicOf(ctx context.Context, partitions int) (string, error) {
	name := fmt.Sprintf("%s-%d-%d", b.l.Topic, partitions, b.replicas)
	if _, err := b.Client.Partitions(ctx, name); err == nil {
		return name, nil
	}
	if _, err := b.Client.CreateTopic(ctx, client.TopicSpec{Name: name, Partitions: int32(partitions), Replication: int16(b.replicas)}); err != nil {
		return "", err
	}
	if _, err := b.Client.GroupOffsets(ctx, "warm-up", name); err != nil { // creates the groups' internal topic
		return "", err
	}
	return name, b.awaitLeaders(ctx, name, partitions)
}

// awaitLeaders waits for every leader, which on a slow disk takes longer than one request may.
func (b *groupBench) awaitLeaders(ctx context.Context, topic string, partitions int) error {
	for p := range int32(partitions) {
		if _, err := b.Client.Offset(ctx, topic, p, client.End()); err != nil {
			return err
		}
	}
	return nil
}

// wideTopic lowers b.replicas until the brokers' limit on open files allows the topic.
func (b *groupBench) wideTopic(ctx context.Context) (string, error) {
	for ; ; b.replicas-- {
		if name, err := b.topicOf(ctx, b.wide); !errors.Is(err, wire.CodeQuota) || b.replicas == 1 {
			return name, err
		}
	}
}

func (b *groupBench) rate(ctx context.Context) ([]Score, error) {
	const pairs = 7
	record := client.Record{Topic: b.l.Topic, Value: make([]byte, 100)}
	for range b.records {
		if err := b.p.ProduceAsync(ctx, record, nil); err != nil {
			return nil, err
		}
	}
	if err := b.p.Flush(ctx); err != nil {
		return nil, err
	}
	var ratios, rates []float64
	all := client.Range{To: client.End()}
	for range pairs {
		x, err := b.Client.NewConsumer(client.ConsumerOptions{})
		if err != nil {
			return nil, err
		}
		g, err := b.Client.NewGroupConsumer(client.GroupOptions{Temporary: true, Topics: []string{b.l.Topic}, Range: all})
		if err = cmp.Or(err, x.AssignTopic(ctx, b.l.Topic, all)); err != nil {
			return nil, err
		}
		assigned, assignedErr := b.readRate(ctx, x.Poll)
		grouped, groupErr := b.readRate(ctx, g.Poll)
		if err := cmp.Or(assignedErr, groupErr, x.Close(), g.Close()); err != nil {
			return nil, err
		}
		ratios, rates = append(ratios, grouped/assigned), append(rates, grouped)
	}
	note := fmt.Sprintf("median of %d pairs; %s records/s in the group", pairs, loadgen.Thousands(int64(loadgen.SpreadOf(rates).Median)))
	return []Score{AtLeast("group consume rate against assigned", loadgen.SpreadOf(ratios).Median, 0.95, "x", note)}, nil
}

// readRate returns records per second from the first Poll on, which leaves joining out.
func (b *groupBench) readRate(ctx context.Context, poll func(context.Context) ([]client.Message, error)) (float64, error) {
	records, err := poll(ctx)
	began, timed := time.Now(), b.records-len(records)
	for read := 0; read < timed && err == nil; read += len(records) {
		records, err = poll(ctx)
	}
	return float64(timed) / time.Since(began).Seconds(), err
}

func (b *groupBench) workers(ctx context.Context) ([]Score, error) {
	s, err := measureWorkers(ctx, b.Client, b.p)
	return []Score{s}, err
}

func (b *groupBench) latency(ctx context.Context) ([]Score, error) {
	if _, err := b.wideTopic(ctx); err != nil { // first, so that both topics have the same replicas
		return nil, err
	}
	narrow, err := b.medianLatency(ctx, b.l.Partitions)
	if err != nil {
		return nil, err
	}
	wide, err := b.medianLatency(ctx, b.wide)
	name := fmt.Sprintf("end-to-end P50 at %d partitions against %d", b.wide, b.l.Partitions)
	return []Score{AtMost(name, wide/narrow, 2, "x", fmt.Sprintf("%.3f ms against %.3f ms; %s", wide, narrow, loadgen.Plural(b.replicas, "replica")))}, err
}

// medianLatency sends one record at a time to a random partition, for one member
// that has them all. The result is in milliseconds.
func (b *groupBench) medianLatency(ctx context.Context, partitions int) (float64, error) {
	topic, err := b.topicOf(ctx, partitions)
	if err != nil {
		return 0, err
	}
	arrived := make(chan time.Time, 1)
	f := b.NewFleet(ctx, topic, partitions, func(*client.Message) { arrived <- time.Now() })
	defer f.Close()
	f.Add()
	if err := f.AwaitBalance(1); err != nil {
		return 0, err
	}
	var times []float64
	for end := time.Now().Add(2 * time.Second); time.Now().Before(end); {
		sent := time.Now()
		if _, err := b.p.Produce(ctx, client.Record{Topic: topic, Partition: rand.Int32N(int32(partitions)), Pinned: true, Value: make([]byte, 100)}); err != nil {
			return 0, err
		}
		select {
		case at := <-arrived:
			times = append(times, at.Sub(sent).Seconds()*1e3)
		case <-f.Ctx.Done():
			return 0, context.Cause(f.Ctx)
		}
	}
	return loadgen.SpreadOf(times).Median, nil
}
