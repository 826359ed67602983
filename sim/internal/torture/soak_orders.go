package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
)

const (
	ordersTopic    = "orders" // placements and payments
	invoicesTopic  = "orders-invoices"
	timeoutsTopic  = "orders-timeouts"
	shipmentsTopic = "orders-shipments"
	billingGroup   = "orders-billing"
	shippingQueue  = "orders-shipping"

	billers, shippers = 2, 3
	paymentSeconds    = 3 // after the placement, for four orders in five
	orderTimeout      = 20 * time.Second
	// billInterval paces a biller, whose transactions would otherwise fill the machine at any rate.
	billInterval = 500 * time.Millisecond
)

var (
	orderTopics = []string{ordersTopic, invoicesTopic, timeoutsTopic, shipmentsTopic}
	allSteps    = []ledger.Step{ledger.Placed, ledger.Paid, ledger.Invoiced, ledger.Expired, ledger.Shipped}
)

// orders is the load of a soak: a shop writes orders and payments, billers answer them in
// transactions, and shippers work off a queue. See ledger.Step for the records.
type orders struct {
	run   *soak
	rate  int // orders a second
	login wire.Credentials
	begun time.Time

	replace   chan bool // ends the longest-running biller or shipper; true: by a crash
	clients   sync.WaitGroup
	closeShop func() // returns once all its records have an outcome
	stop      context.CancelFunc

	acked, followed, handled, replayed ledger.Orders
	attempts, retries                  atomic.Int64 // of transactions
}

func (o *orders) start(ctx context.Context, run *soak, login wire.Credentials) {
	o.run, o.login = run, login
	o.begun = time.Now()
	o.replace = make(chan bool)
	ctx, o.stop = context.WithCancel(ctx)
	open, cancel := context.WithCancel(ctx)
	closed := make(chan struct{})
	o.closeShop = func() {
		cancel()
		<-closed
	}
	o.clients.Go(func() {
		defer close(closed)
		if err := o.sell(ctx, open); err != nil {
			run.abort(fmt.Errorf("the shop: %w", err))
		}
	})
	o.clients.Go(func() {
		if err := o.read(ctx, run.primary, client.Range{}, &o.followed); ctx.Err() == nil {
			run.abort(fmt.Errorf("the live reader: %w", err))
		}
	})
	for n := range billers {
		id := fmt.Sprint(billingGroup, "-", n)
		o.keepRunning(ctx, id, func(ctx context.Context, c *client.Client) error {
			options := client.ProcessOptions{TxnID: id, Group: client.GroupOptions{Group: billingGroup, Topics: []string{ordersTopic}},
				OnRetry: func(error) { o.retries.Add(1) }}
			// One transaction for a whole backlog could outlast each instance during the churn.
			options.Group.Consumer.MaxRecords = min(10*o.rate, 2048)
			pace := time.Tick(billInterval)
			return c.Process(ctx, options, func(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
				<-pace
				return o.bill(ctx, tx, in)
			})
		})
	}
	for range shippers {
		o.keepRunning(ctx, shippingQueue, func(ctx context.Context, c *client.Client) error {
			return c.Handle(ctx, client.HandlerOptions{Group: shippingQueue, Topics: []string{shipmentsTopic}, Workers: 16}, o.ship)
		})
	}
}

// keepRunning runs one instance of work after another, each with a new client.
// An instance that ends by itself is a finding.
func (o *orders) keepRunning(ctx context.Context, name string, work func(context.Context, *client.Client) error) {
	instance := func() error {
		c, err := o.run.primary.dial(o.login)
		if err != nil {
			return err
		}
		defer c.Close()
		life, cancel := context.WithCancel(ctx)
		defer cancel()
		ended := make(chan error, 1)
		go func() { ended <- work(life, c) }()
		select {
		case err := <-ended:
			return fmt.Errorf("stopped by itself: %v", err)
		case crash := <-o.replace:
			if crash {
				c.Close()
			}
			cancel()
			<-ended
			return nil
		}
	}
	o.clients.Go(func() {
		for ctx.Err() == nil {
			if err := instance(); err != nil && task.Sleep(ctx, time.Second) {
				o.run.check(name, err)
			}
		}
	})
}

// placedAt returns when an order is to be sent. Latencies count from then, so a stall hides none.
func (o *orders) placedAt(order uint32) time.Time {
	return o.begun.Add(time.Duration(order) * time.Second / time.Duration(o.rate))
}

func recordOf(topic string, e ledger.Event) client.Record {
	return client.Record{Topic: topic, Key: e.Key(), Value: e.Value()}
}

// sell writes orders and payments until open ends.
func (o *orders) sell(ctx, open context.Context) error {
	c, err := o.run.primary.dial(o.login)
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.NewProducer(client.ProducerOptions{DeliveryTimeout: o.run.patience})
	if err != nil {
		return err
	}
	defer p.Discard()
	lag := uint32(paymentSeconds * o.rate)
	for n := uint32(0); err == nil && open.Err() == nil; n++ {
		at := o.placedAt(n)
		time.Sleep(time.Until(at))
		err = o.send(ctx, p, ledger.Placed, n, at)
		if n >= lag && n%5 != 0 {
			err = cmp.Or(err, o.send(ctx, p, ledger.Paid, n-lag, at))
		}
	}
	return cmp.Or(err, p.Flush(ctx))
}

func (o *orders) send(ctx context.Context, p *client.Producer, step ledger.Step, order uint32, at time.Time) error {
	e := ledger.Event{Step: step, Order: order, Time: at.UnixMilli()}
	return p.ProduceAsync(ctx, recordOf(ordersTopic, e), func(a client.Ack, err error) {
		if err != nil {
			o.run.abort(fmt.Errorf("the %v of order %d was not acknowledged: %w", step, order, err))
			return
		}
		o.acked.Acked(e, ledger.Place{Partition: a.Partition, Offset: int64(a.Offset)})
		o.run.charts.Observe(ackChart, time.Since(at))
	})
}

// bill answers orders and payments within one transaction.
func (o *orders) bill(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
	o.attempts.Add(1)
	due := time.Now().Add(orderTimeout).UnixMilli()
	var out []client.Record
	var timeouts []client.DelayedRecord
	var paid []uint32
	var keys [][]byte
	for _, m := range in {
		e, err := ledger.ParseEvent(m.Key, m.Value)
		if err != nil {
			return err
		}
		if e.Step == ledger.Paid {
			paid = append(paid, e.Order)
			keys = append(keys, m.Key)
			continue
		}
		out = append(out, recordOf(invoicesTopic, ledger.Event{Step: ledger.Invoiced, Order: e.Order, Time: due}))
		timeout := recordOf(timeoutsTopic, ledger.Event{Step: ledger.Expired, Order: e.Order, Time: due})
		timeouts = append(timeouts, client.DelayedRecord{Record: timeout, At: time.UnixMilli(due)})
	}
	if _, err := tx.ScheduleAll(ctx, timeouts); err != nil {
		return err
	}
	if len(keys) > 0 {
		if _, err := tx.CancelDelaysByKey(ctx, timeoutsTopic, keys...); err != nil {
			return err
		}
	}
	for _, order := range paid {
		out = append(out, recordOf(shipmentsTopic, ledger.Event{Step: ledger.Shipped, Order: order, Time: time.Now().UnixMilli()}))
	}
	_, err := tx.ProduceAll(ctx, out, nil)
	return err
}

// ship handles a shipment. Some attempts fail, so that the queue has retries.
func (o *orders) ship(_ context.Context, m client.Delivery) error {
	if rand.IntN(200) == 0 {
		return errors.New("the carrier is busy")
	}
	e, err := ledger.ParseEvent(m.Key, m.Value)
	if err == nil {
		err = o.handled.Handled(e, ledger.Place{Partition: m.Partition, Offset: int64(m.Offset)})
		o.run.charts.Observe(queueChart, time.Since(o.placedAt(e.Order))-paymentSeconds*time.Second)
	}
	o.run.check("the queue", err)
	return nil
}

// read notes a range of all topics in seen. It uses the shop's login, which the standby
// knows only through the mirror.
func (o *orders) read(ctx context.Context, site *soakSite, r client.Range, seen *ledger.Orders) error {
	c, err := site.dial(o.login)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var readers sync.WaitGroup
	for _, topic := range orderTopics {
		readers.Go(func() {
			err := readCommitted(ctx, c, topic, r, func(m *client.Message) error {
				o.run.check(site.name, o.note(seen, m))
				return nil
			})
			if err != nil {
				fail(fmt.Errorf("read %s from the %s: %w", topic, site.name, err))
			}
		})
	}
	readers.Wait()
	return context.Cause(ctx)
}

func (o *orders) note(seen *ledger.Orders, m *client.Message) error {
	e, err := ledger.ParseEvent(m.Key, m.Value)
	if err != nil {
		return err
	}
	switch live := seen == &o.followed; {
	case live && e.Step == ledger.Invoiced:
		o.run.charts.Observe(invoiceChart, time.Since(o.placedAt(e.Order)))
	case live && e.Step == ledger.Expired:
		o.run.charts.Observe(timeoutChart, time.Since(time.UnixMilli(e.Time)))
	}
	return seen.Read(e, ledger.Place{Partition: m.Partition, Offset: int64(m.Offset)}, m.AppendTime)
}

func (o *orders) readBack(ctx context.Context, site *soakSite, seen *ledger.Orders) error {
	ctx, cancel := context.WithTimeout(ctx, o.run.patience)
	defer cancel()
	return o.read(ctx, site, client.Range{To: client.End()}, seen)
}

// finish closes the shop, and waits until all orders are worked off and no time-out is pending.
func (o *orders) finish(ctx context.Context) error {
	o.closeShop()
	return o.run.await(ctx, "the last orders", func(ctx context.Context) error {
		unbilled := o.acked.Count(ledger.Placed) - o.followed.Count(ledger.Invoiced)
		unshipped := o.acked.Count(ledger.Paid) - o.handled.Count(ledger.Shipped)
		pending, err := o.run.primary.admin.ListDelays(ctx, timeoutsTopic, 0)
		if unbilled > 0 || unshipped > 0 || len(pending.Targets) > 0 {
			return fmt.Errorf("%d are not invoiced, %d are not shipped, and %d partitions have pending time-outs", unbilled, unshipped, len(pending.Targets))
		}
		return err
	})
}

// verify ends the clients, and compares what they saw with the final log.
func (o *orders) verify(ctx context.Context, log *ledger.Orders) {
	s := o.run
	s.check("the log", log.Check())
	s.check("acknowledgements", o.acked.Matches(log, ledger.Placed, ledger.Paid))
	s.check("the queue", o.handled.Matches(log, ledger.Shipped))
	s.check("the replay", o.replayed.Within(log))
	s.check("the live reader", s.await(ctx, "the live reader", func(context.Context) error { return o.followed.Matches(log, allSteps...) }))
	o.stop()
	o.clients.Wait()
	placed, paid, expired := log.Count(ledger.Placed), log.Count(ledger.Paid), log.Count(ledger.Expired)
	s.note("orders", "%d placed, %d paid, %d time-outs cancelled and %d delivered", placed, paid, placed-expired, expired)
	s.note("transactions", "%d begun, %d aborted and repeated", o.attempts.Load(), o.retries.Load())
}
