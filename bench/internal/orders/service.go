package orders

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

var halfAnHour = []wire.Header{{Key: []byte("delay"), Value: []byte("30m")}}

// write is the shop. It keeps the events of one order a second apart, or without a rate as far as the
// unfinished events. It returns once the measured period has ended and its writes are acknowledged.
func (o *Options) write(ctx context.Context, c *client.Client, book *ledger, fail func(error)) error {
	p, err := c.NewProducer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	defer p.Close()
	rate := o.Load.Rate
	apart := cmp.Or(rate, int64(o.Unfinished)) / steps
	acknowledged := func(_ client.Ack, err error) {
		if err != nil {
			fail(err)
		}
	}
	for n := int64(0); book.now() < book.to; n++ {
		e := event{order: n/steps - n%steps*apart, step: byte(n % steps), due: book.now()}
		if e.order < 0 {
			continue
		}
		if rate > 0 {
			e.due = time.Duration(float64(n) / float64(rate) * float64(time.Second))
		}
		if wait := min(e.due, book.to) - book.now(); wait > 0 {
			task.Sleep(ctx, wait)
		}
		if e.due >= book.to || !book.open(ctx) {
			break
		}
		r := client.Record{Topic: o.Load.Topic, Key: book.key(e.order), Value: e.encode(o.Load.Size)}
		if err := p.ProduceAsync(ctx, r, acknowledged); err != nil {
			return err
		}
	}
	return p.Flush(ctx)
}

// serve is one instance of the service. It runs until ctx ends.
func (o *Options) serve(ctx context.Context, t *loadgen.Target, book *ledger, fail func(error)) error {
	c, err := t.NewClient(o.Load)
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.NewProducer(client.ProducerOptions{})
	if err != nil {
		return err
	}
	options := client.HandlerOptions{Workers: o.Workers, MaxBatch: o.MaxBatch}
	options.Group, options.Topics = o.group(), []string{o.Load.Topic}
	return c.HandleBatch(ctx, options, func(ctx context.Context, batch []client.Delivery) []error {
		if err := o.writeTimeouts(ctx, p, book, batch); err != nil {
			return slices.Repeat([]error{err}, len(batch))
		}
		if o.Work > 0 {
			time.Sleep(o.Work)
		}
		if err := book.handled(batch); err != nil {
			fail(err)
		}
		return nil
	})
}

// writeTimeouts sets and cancels the time-outs of a batch, and waits until they are stored.
func (o *Options) writeTimeouts(ctx context.Context, p *client.Producer, book *ledger, batch []client.Delivery) (err error) {
	var records []client.Record
	for _, d := range batch {
		switch e, ours := book.decode(d); {
		case !ours || !o.Timeouts:
		case e.step == created:
			records = append(records, client.Record{Topic: o.delayTopic(), Key: d.Key, Value: []byte("timeout"), Headers: halfAnHour})
		case e.step == paid:
			records = append(records, client.Record{Topic: o.delayTopic(), Key: d.Key})
		}
	}
	if len(records) == 0 {
		return nil
	}
	outcomes := make(chan error, len(records))
	accepted, err := p.ProduceAll(ctx, records, func(from, to int, _ client.Ack, err error) {
		for range to - from {
			outcomes <- err
		}
	})
	for range accepted {
		select {
		case outcome := <-outcomes:
			err = cmp.Or(err, outcome)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}
