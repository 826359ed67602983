package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

const (
	bankTimers   = "bank-timers"   // the delay id of each transfer's time-out
	bankTimeouts = "bank-timeouts" // the time-outs that have fired
	bankReceipts = "bank-receipts" // what the handlers have finished

	bankAccounts   = 9
	openingBalance = 1_000_000
	payWithin      = 2 * time.Second
)

var handlerModes = []client.RetryMode{client.RetryDelayed, client.RetryOrdered}

// A transfer's number is the key of all its records, and determines its content.
type transfer int

func transferOf(key []byte) transfer {
	n, _ := strconv.Atoi(string(key)) // 0 is no transfer, which the audit reports
	return transfer(n)
}

func (t transfer) paid() bool     { return t%4 == 0 && !t.poisoned() } // its time-out is cancelled
func (t transfer) retried() bool  { return t%3 == 0 }
func (t transfer) poisoned() bool { return poisoned(int(t)) }

func (t transfer) record(topic string, partition int, value any) client.Record {
	return client.Record{Topic: topic, Partition: int32(partition % bankPartitions), Pinned: true,
		Key: fmt.Append(nil, int(t)), Value: fmt.Append(nil, value)}
}

// A siteBank is a bank whose clients move between sites. Each transfer is one transaction with the
// input's offset, a debit and a credit in different partitions, and a time-out. Two groups of
// handlers write receipts after retries, and one cancels the time-outs of paid transfers.
//
// Unlike bank, it may lose acknowledged transfers. So it is judged by what a site's topics hold.
type siteBank struct {
	c       *client.Client // of the current site
	cancel  context.CancelFunc
	feeder  atomic.Pointer[client.Producer] // whose Produce no context ends
	clients sync.WaitGroup
	failure atomic.Pointer[error]

	fed, applied, retries atomic.Int64
	// unconfirmed has the ids whose cancellation found no record. It was a repeat, or it overtook
	// the marker of the record's transaction.
	unconfirmed sync.Map
}

func createBankTopics(ctx context.Context, c *client.Client) (err error) {
	for _, name := range []string{bankInput, bankOutput, bankTimers, bankTimeouts, bankReceipts} {
		err = cmp.Or(err, createSyncTopic(ctx, c, name, bankPartitions))
	}
	return err
}

// start runs the clients until stop or abort, and takes over c.
func (b *siteBank) start(ctx context.Context, c *client.Client) {
	b.c = c
	ctx, b.cancel = context.WithCancel(ctx)
	run := func(name string, f func() error) {
		b.clients.Go(func() {
			if err := f(); ctx.Err() == nil {
				b.failure.CompareAndSwap(nil, new(fmt.Errorf("the bank's %s stopped: %w", name, err)))
			}
		})
	}
	run("feed", func() error { return b.feed(ctx) })
	for n := range bankWorkers {
		run("worker", func() error { return b.work(ctx, n, client.Range{}) })
	}
	for _, mode := range handlerModes {
		run("handler", func() error { return b.handle(ctx, mode, client.Range{}) })
	}
}

func (b *siteBank) err() error { return *cmp.Or(b.failure.Load(), new(error)) }

// stop lets the clients leave their groups.
func (b *siteBank) stop() {
	b.cancel()
	b.clients.Wait()
}

func (b *siteBank) abort() {
	if b.c != nil {
		b.cancel()
		if p := b.feeder.Load(); p != nil {
			p.Discard()
		}
		b.c.Close()
		b.clients.Wait()
	}
}

func (b *siteBank) feed(ctx context.Context) error {
	p, err := b.c.NewProducer(client.ProducerOptions{DeliveryTimeout: clientTimeout})
	if err != nil {
		return err
	}
	defer p.Discard()
	b.feeder.Store(p)
	for ; err == nil && ctx.Err() == nil; time.Sleep(15 * time.Millisecond) {
		t := transfer(b.fed.Add(1))
		_, err = p.Produce(context.WithoutCancel(ctx), t.record(bankInput, int(t), "")) // none may arrive after stop
	}
	return err
}

func bankGroup(name, topic string, r client.Range) client.GroupOptions {
	return client.GroupOptions{Group: name, Topics: []string{topic}, Range: r, SessionTimeout: 3 * time.Second}
}

func (b *siteBank) work(ctx context.Context, worker int, r client.Range) error {
	o := client.ProcessOptions{TxnID: fmt.Sprint("bank-", worker), Txn: client.TxnOptions{Timeout: 5 * time.Second},
		Group: bankGroup("bank", bankInput, r)}
	o.Group.Consumer.MaxRecords = 20
	return b.c.Process(ctx, o, func(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
		for _, m := range in {
			if err := transferOf(m.Key).apply(ctx, tx); err != nil {
				return err
			}
		}
		b.applied.Add(int64(len(in)))
		return nil
	})
}

func (t transfer) apply(ctx context.Context, tx *client.TxnProducer) error {
	from, amount, due := int(t)%bankAccounts, 1+int(t)%97, time.Now().Add(payWithin)
	if t.paid() {
		due = due.Add(time.Hour) // no outage lets it overtake its cancellation
	}
	id, err := tx.Schedule(ctx, t.record(bankTimeouts, from, ""), due)
	if err != nil {
		return err
	}
	return cmp.Or(
		tx.ProduceAsync(ctx, t.record(bankOutput, from, -amount), nil),
		tx.ProduceAsync(ctx, t.record(bankOutput, from+1, amount), nil),
		tx.ProduceAsync(ctx, t.record(bankTimers, int(t)/bankPartitions, id), nil))
}

func handlerGroup(mode client.RetryMode) string { return "bank-" + retryModes[mode] }

func (b *siteBank) handle(ctx context.Context, mode client.RetryMode, r client.Range) error {
	p, err := b.c.NewProducer(client.ProducerOptions{DeliveryTimeout: clientTimeout})
	if err != nil {
		return err
	}
	defer p.Discard()
	o := client.HandlerOptions{GroupOptions: bankGroup(handlerGroup(mode), bankTimers, r), Workers: 8,
		Retry: client.RetryPolicy{Mode: mode, Delays: []time.Duration{time.Second}, Forever: true}}
	return b.c.Handle(ctx, o, func(ctx context.Context, d client.Delivery) error {
		t := transferOf(d.Key)
		switch {
		case t.poisoned():
			return client.Permanent(errors.New("planned failure"))
		case t.retried() && d.Attempt == 1:
			b.retries.Add(1)
			return errors.New("planned failure")
		case t.paid() && mode == client.RetryDelayed:
			if err := b.cancelTimeout(ctx, string(d.Value)); err != nil {
				return err
			}
		}
		_, err := p.Produce(ctx, t.record(bankReceipts, int(t), o.Group))
		return err
	})
}

func (b *siteBank) cancelTimeout(ctx context.Context, text string) error {
	id, err := wire.ParseDelayID(text)
	if err == nil {
		err = b.c.CancelDelay(ctx, id)
	}
	if errors.Is(err, wire.CodeUnknownDelay) {
		b.unconfirmed.Store(text, true)
		return nil
	}
	return err
}
