package cli

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/client/worker"
	"github.com/teralog/teralog/wire"
)

// checkForQueue rejects the flags that a queue would ignore.
func (g *groupFlags) checkForQueue() error {
	const refusal = "cannot be used with a queue"
	instead := func(setting string, names ...string) error {
		return g.f.forbid(refusal+"; set "+setting+" with `teralog group alter`", names...)
	}
	return cmp.Or(
		instead("share.auto.offset.reset", "from"),
		instead("share.backoff.ms and share.delivery.count.limit", "retries"),
		instead("share.order", "retry-mode"),
		instead("share.record.lock.duration.ms", "session-timeout"),
		g.f.forbid(refusal+", whose other records would count as done; set its share.filter", "key", "header", "filter"),
		g.f.forbid(refusal, "temporary", "instance", "strategy", "reset", "rack", "clock", "skip-corrupt"))
}

func (g *groupFlags) consumeQueue(ctx context.Context, c *client.Client, topics []string, s *selection, p *printer) error {
	if err := g.checkForQueue(); err != nil {
		return err
	}
	o := client.GroupOptions{Group: g.options.Group, Topics: topics, ProcessTimeout: g.options.ProcessTimeout}
	o.Consumer.ReadCommitted, o.Consumer.ReadUncommitted = s.readCommitted, s.uncommitted
	if s.untilEnd {
		o.Range.To = client.End()
	}
	if !g.f.IsSet("exec") {
		return p.runQueue(ctx, c, o)
	}
	g.exec.options.Timeout = cmp.Or(g.exec.options.Timeout, o.ProcessTimeout)
	return g.exec.handle(ctx, c, o, p)
}

// runQueue is run for a queue. It accepts exactly the records that have reached the output.
func (p *printer) runQueue(parent context.Context, c *client.Client, o client.GroupOptions) error {
	ctx, stop := context.WithCancelCause(parent)
	defer stop(nil)
	defer p.progress.end()
	if isPipe(p.f.out) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a closed pipe must not kill us before the acknowledgement
	}
	err := c.Handle(ctx, client.HandlerOptions{GroupOptions: o}, func(ctx context.Context, d client.Delivery) error {
		m := client.Message{Topic: d.Topic, Partition: d.Partition,
			Record: wire.Record{Offset: d.Offset, Time: d.Time, Key: d.Key, Value: d.Value, Headers: d.Headers}}
		if r := worker.RecordOf(ctx); r != nil {
			m.LeaderEpoch, m.AppendTime = r.LeaderEpoch, r.AppendTime
		}
		_, err := p.writeChunks(ctx, []client.Message{m}, p.out.Size())
		if err != nil || p.done() {
			stop(cmp.Or(err, errLimitReached))
		}
		return err
	})
	if err == errLimitReached || errors.Is(err, syscall.EPIPE) {
		return nil
	}
	return err
}
