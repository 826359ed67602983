package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// During a payment outage, orders are authorized and captured, except every tenth,
// whose customer never pays. A delayed record expires each order that is unpaid.
const (
	paymentsTopic = "order_payment"
	paymentsGroup = "payment"
	paymentOrders = 300
	paymentTerm   = 500 * time.Millisecond // stands for half an hour
	poisonAction  = "refund"               // which the service does not know at first
)

func paymentActions(order int) []string {
	if order%10 == 0 {
		return []string{"authorize"}
	}
	return []string{"authorize", "capture"}
}

// A paymentService records what it has done for each order.
type paymentService struct {
	mu        sync.Mutex
	gatewayUp bool
	canRefund bool
	retried   map[string]bool
	done      map[string][]string
}

func (s *paymentService) handle(_ context.Context, d client.Delivery) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	order, action := string(d.Key), string(d.Value)
	switch {
	case action == "authorize" && !s.gatewayUp: // later actions would succeed if they overtook it
		s.retried[order] = true
		return errors.New("the payment gateway is down")
	case action == poisonAction && !s.canRefund:
		return client.Permanent(fmt.Errorf("unknown action %q", action))
	case action == "expire" && slices.Contains(s.done[order], "capture"), slices.Contains(s.done[order], action):
		return nil
	}
	s.done[order] = append(s.done[order], action)
	return nil
}

func (s *paymentService) run(ctx context.Context, c *client.Client, r client.Range) error {
	return c.Handle(ctx, client.HandlerOptions{
		GroupOptions: client.GroupOptions{Group: paymentsGroup, Topics: []string{paymentsTopic}, Range: r, CommitInterval: 100 * time.Millisecond},
		Retry:        client.RetryPolicy{Mode: client.RetryOrdered, Delays: []time.Duration{50 * time.Millisecond, 200 * time.Millisecond}, Forever: true},
		Workers:      16,
	}, s.handle)
}

func (d *demo) outage(ctx context.Context) error {
	for _, topic := range []string{paymentsTopic, wire.RetryTopic(paymentsGroup, paymentsTopic)} {
		if err := d.topic(ctx, topic, ordersPartitions); err != nil {
			return err
		}
	}
	s := &paymentService{retried: map[string]bool{}, done: map[string][]string{}}
	running, stop := context.WithCancelCause(ctx)
	var service sync.WaitGroup
	service.Go(func() { stop(s.run(running, d.c, client.Range{})) })
	err := d.failAndRecover(running, s)
	stop(nil)
	if service.Wait(); err != nil {
		return err
	}
	outcomes := map[string]int{}
	for _, actions := range s.done {
		outcomes[fmt.Sprint(actions)]++
	}
	const paid = "%d retried, %d paid"
	d.add(step{Name: "payments: gateway down, retries in order"}, fmt.Sprintf(paid, paymentOrders, paymentOrders*9/10), fmt.Sprintf(paid, len(s.retried), outcomes["[authorize capture]"]))
	d.add(step{Name: "payments: unpaid orders expire by delay"}, fmt.Sprint(paymentOrders/10, " expired"), fmt.Sprint(outcomes["[authorize expire]"], " expired"))
	return d.redrivePoison(ctx, s)
}

func (d *demo) failAndRecover(ctx context.Context, s *paymentService) error {
	records, err := d.placeOrders(ctx)
	if err != nil {
		return err
	}
	// Every record, the expiries included, must end up waiting in the retry topic.
	_, err = d.awaitGroup(ctx, paymentsGroup, func(g *wire.GroupDescription) bool {
		var passed int64
		for _, p := range g.Partitions {
			if p.Topic == paymentsTopic {
				passed += int64(p.Offset)
			}
		}
		return passed == records
	})
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.gatewayUp = true
	s.mu.Unlock()
	_, err = d.awaitGroup(ctx, paymentsGroup, lagIs(0))
	return err
}

// placeOrders returns how many records the topic will get.
func (d *demo) placeOrders(ctx context.Context) (int64, error) {
	p, err := d.c.NewProducer(client.ProducerOptions{})
	if err != nil {
		return 0, err
	}
	defer p.Close()
	record := func(order int, action string) client.Record {
		return client.Record{Topic: paymentsTopic, Key: []byte(orderID(order)), Value: []byte(action)}
	}
	var now []client.Record
	var later []client.DelayedRecord
	for order := range paymentOrders {
		for _, action := range paymentActions(order) {
			now = append(now, record(order, action))
		}
		later = append(later, client.DelayedRecord{Record: record(order, "expire"), After: paymentTerm})
	}
	now = append(now, record(1, poisonAction))
	if _, err = p.ProduceAll(ctx, now, nil); err == nil {
		err = p.Flush(ctx)
	}
	if err == nil {
		_, err = p.ScheduleAll(ctx, later)
	}
	return int64(len(now) + len(later)), err
}

// redrivePoison starts a version of the service that knows refunds.
func (d *demo) redrivePoison(ctx context.Context, s *paymentService) error {
	ctx, cancel := context.WithTimeout(ctx, scenarioTime)
	defer cancel()
	result, err := d.c.Redrive(ctx, paymentsGroup, client.RedriveOptions{})
	if s.canRefund = true; err == nil {
		err = s.run(ctx, d.c, client.Range{To: client.End()})
	}
	const text = "%d redriven, handled: %t"
	d.add(step{Name: "payments: poison record dead-lettered"}, fmt.Sprintf(text, 1, true), fmt.Sprintf(text, result.Moved, slices.Contains(s.done[orderID(1)], poisonAction)))
	return err
}
