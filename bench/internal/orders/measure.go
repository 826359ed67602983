package orders

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// patience is for how long unfinished events may make no progress before they count as lost. It exceeds a lock.
const patience = 90 * time.Second

// Options describe a run. Load names the cluster, the topic, the rate and the periods.
type Options struct {
	Load                                     *loadgen.Load
	Unfinished, Instances, Workers, MaxBatch int
	Work                                     time.Duration // of each call
	Timeouts, Audit                          bool
}

// Defaults returns the load of BENCHMARKS.md.
func Defaults() Options {
	l := loadgen.NewLoad("orders")
	l.Topic, l.Nodes, l.Partitions, l.Size = "bench-orders", 0, 6, 300
	return Options{Load: l, Unfinished: 10_000, Instances: 3, Workers: 256, MaxBatch: 1, Timeouts: true}
}

func (o *Options) group() string      { return o.Load.Topic + "-bench" }
func (o *Options) delayTopic() string { return o.Load.Topic + "-later" }

func (o *Options) check() error {
	return cmp.Or(o.Load.Check(), cmdline.Usage(cmp.Or(
		cmdline.Within("partitions", o.Load.Partitions, 1, 100_000),
		cmdline.Within("size", o.Load.Size, eventHeader, 512<<10),
		cmdline.Within("unfinished", o.Unfinished, 1, 10_000_000),
		cmdline.Within("instances", o.Instances, 1, 1000),
		cmdline.Within("workers", o.Workers, 1, 100_000),
		cmdline.Within("max-batch", o.MaxBatch, 1, 10_000),
	)))
}

// Measure runs the load. Unless it names a server, it starts brokers: three by default.
func Measure(ctx context.Context, o Options, start loadgen.Start, d *loadgen.Display) (*Result, error) {
	l := *o.Load
	o.Load = &l
	l.Nodes = cmp.Or(l.Nodes, l.DefaultNodes(3))
	if err := o.check(); err != nil {
		return nil, err
	}
	var shared []wire.Setting // by both topics
	if o.Audit {
		l.Serve, shared = append(l.Serve, "--audit"), []wire.Setting{{Key: "audit", Value: "on"}}
	}
	l.Settings = slices.Concat(shared, []wire.Setting{{Key: "flush", Value: "sync"}, {Key: "backlog.groups", Value: o.group()}, {Key: "index.keys", Value: "on"}})
	return loadgen.WithTopic(ctx, &l, start, func(t *loadgen.Target) (*Result, error) {
		later := l
		later.Topic, later.Settings = o.delayTopic(), append(shared, wire.Setting{Key: "delay.target", Value: l.Topic}, wire.Setting{Key: "flush", Value: "sync"})
		strict := client.GroupChange{Set: []wire.Setting{{Key: "share.order", Value: "strict"}}}
		if err := cmp.Or(t.Prepare(ctx, &later), t.Client.Operator().AlterGroup(ctx, o.group(), strict)); err != nil {
			return nil, err
		}
		return o.run(ctx, t, d)
	})
}

func (o *Options) run(parent context.Context, t *loadgen.Target, d *loadgen.Display) (*Result, error) {
	var tasks sync.WaitGroup
	defer tasks.Wait()
	ctx, stop := context.WithCancelCause(parent)
	defer stop(nil)
	l := o.Load
	book := newLedger(l.WarmUp, l.Duration, o.Unfinished+int(min(10*l.Rate, 10_000_000)))
	for range o.Instances {
		tasks.Go(func() { stop(o.serve(ctx, t, book, stop)) })
	}
	written := make(chan struct{})
	tasks.Go(func() {
		defer close(written)
		if err := o.write(ctx, t.Client, book, stop); err != nil {
			stop(err)
		}
	})

	d.Say("warming up for %v, then measuring for %v", l.WarmUp, l.Duration)
	task.Sleep(ctx, book.from-book.now())
	before, errBefore := t.Usage(ctx)
	task.Sleep(ctx, book.to-book.now())
	after, errAfter := t.Usage(ctx)
	if err := cmp.Or(book.drain(ctx, written), errBefore, errAfter); err != nil {
		return nil, err
	}

	r := book.result()
	if r.Events == 0 {
		return nil, errors.New("no event was handled in the measured period; raise --warm-up, --duration or --rate")
	}
	events := float64(r.Events)
	each := func(metric string) float64 { return (after.Metrics[metric] - before.Metrics[metric]) / events }
	r.BrokerCPU, r.ClientCPU = (after.Brokers-before.Brokers).Seconds()/events, (after.Client-before.Client).Seconds()/events
	r.Appends, r.Bytes = each("teralog_topic_append_batches_total"), each("teralog_topic_append_bytes_total")
	r.Flushes, r.Overloaded = each("teralog_flush_seconds_count"), r.Rate < 0.9*float64(l.Rate)
	return r, nil
}
