package demo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// The settlement service is down while a sale floods its topic. The same producer
// writes the orders, which must go on.
const (
	floodTopic  = "payment_request"
	floodGroup  = "settlement"
	floodLimit  = 1 << 20
	floodRecord = 500
	floodCount  = 3000
	calmTopic   = "order_placed"
)

// overload runs three scenarios side by side. They mostly wait, and stop no broker.
func (d *demo) overload(ctx context.Context) error {
	d.say("a payment outage, an avalanche and a hot tenant")
	runs := []func(*demo, context.Context) error{(*demo).outage, (*demo).avalanche, (*demo).isolateTenants}
	parts, errs := make([]demo, len(runs)), make([]error, len(runs))
	var running sync.WaitGroup
	for i, run := range runs {
		parts[i] = demo{start: d.start, c: d.c, progress: io.Discard}
		running.Go(func() { errs[i] = run(&parts[i], ctx) })
	}
	running.Wait()
	for _, part := range parts {
		d.steps = append(d.steps, part.steps...)
	}
	return errors.Join(errs...)
}

func (d *demo) avalanche(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, scenarioTime)
	defer cancel()
	settings := []wire.Setting{
		{Key: "backlog.groups", Value: floodGroup}, {Key: "backlog.bytes", Value: fmt.Sprint(floodLimit)},
		{Key: "retention.bytes", Value: "1KiB"}, {Key: "segment.bytes", Value: "512KiB"}, {Key: "max.batch.bytes", Value: "512KiB"},
	}
	if err := cmp.Or(d.topic(ctx, floodTopic, 1, settings...), d.topic(ctx, calmTopic, 1)); err != nil {
		return err
	}
	orders, err := d.load()
	if err != nil {
		return err
	}
	defer orders.p.Discard()
	requests := make([]client.Record, floodCount)
	for n := range requests {
		requests[n] = client.Record{Topic: floodTopic, Key: []byte(orderID(n)), Value: make([]byte, floodRecord)}
	}
	if _, err := orders.p.ProduceAll(ctx, requests, nil); err != nil {
		return err
	}
	if err := d.orderUntilRefused(ctx, orders); err != nil {
		return err
	}
	return d.settle(ctx, orders.started)
}

// orderUntilRefused places one order after another until the flood has been refused for a while.
func (d *demo) orderUntilRefused(ctx context.Context, orders *loading) error {
	const wanted = 20
	s, meanwhile := step{Name: "avalanche: its producer's orders go on"}, 0
	var refusal error
	for ; meanwhile < wanted && orders.p.Buffered() > 0; s.Records++ {
		began := time.Now()
		if _, err := orders.p.Produce(ctx, client.Record{Topic: calmTopic, Value: []byte("placed")}); err != nil {
			return err
		}
		orders.hist.Record(time.Since(began).Microseconds())
		if err := orders.p.LastError(); errors.Is(err, wire.CodeBusy) && strings.Contains(err.Error(), "refused") {
			refusal = err
			meanwhile++
		}
		time.Sleep(2 * time.Millisecond)
	}
	const named, placed = "BUSY names the group: %t", "%d during the refusal"
	d.add(step{Name: "avalanche: " + floodGroup + " down, refused at 1 MiB"},
		fmt.Sprintf(named, true), fmt.Sprintf(named, strings.Contains(fmt.Sprint(refusal), floodGroup)))
	s.P50, s.P99 = orders.hist.Quantile(0.5), orders.hist.Quantile(0.99)
	d.add(s, fmt.Sprintf(placed, wanted), fmt.Sprintf(placed, meanwhile))
	return nil
}

// settle starts the service. It must find what retention has kept for it, and then what the producer has held back.
func (d *demo) settle(ctx context.Context, began time.Time) error {
	g, err := d.c.NewGroupConsumer(client.GroupOptions{Group: floodGroup, Topics: []string{floodTopic}, ManualCommit: true})
	if err != nil {
		return err
	}
	defer g.Close()
	read, misplaced := 0, 0
	for last := ""; last != orderID(floodCount-1); {
		records, err := g.Poll(ctx)
		if err := cmp.Or(err, g.Commit(ctx)); err != nil {
			return err
		}
		for _, m := range records {
			if last = string(m.Key); last != orderID(read) {
				misplaced++
			}
			read++
		}
	}
	const text = "%d settled, %d out of order"
	s := step{Name: "avalanche: backlog kept, writes resume", Records: int64(read), Bytes: int64(read) * floodRecord, Seconds: time.Since(began).Seconds()}
	d.add(s, fmt.Sprintf(text, floodCount, 0), fmt.Sprintf(text, read, misplaced))
	return nil
}
