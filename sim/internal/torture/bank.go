package torture

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/internal/ledger"
	"github.com/teralog/teralog/wire"
)

const (
	bankInput      = "bank-transfers"
	bankOutput     = "bank-accounts"
	bankPartitions = 3
	bankWorkers    = 3
)

// bank applies transfers in transactions, with a group of workers that die and
// are replaced in mid-transaction, while a read_committed auditor follows.
type bank struct {
	ledger.Bank
	c    *client.Client
	seed uint64

	commits, aborts, crashes, audited atomic.Int64
}

func newBank(c *client.Client, seed uint64) workload { return &bank{c: c, seed: seed} }

func createSyncTopic(ctx context.Context, c *client.Client, name string, partitions int32) error {
	_, err := c.CreateTopic(ctx, client.TopicSpec{Name: name, Partitions: partitions, Settings: []wire.Setting{{Key: "flush", Value: "sync"}}})
	return err
}

func (b *bank) setUp(ctx context.Context) error {
	return cmp.Or(createSyncTopic(ctx, b.c, bankInput, bankPartitions), createSyncTopic(ctx, b.c, bankOutput, bankPartitions))
}

func (b *bank) run(parent context.Context) error {
	ctx, fail := context.WithCancelCause(parent)
	defer fail(nil)
	var all sync.WaitGroup
	all.Go(func() { fail(b.feed(ctx)) })
	all.Go(func() { fail(b.audit(ctx, client.Range{})) })
	for n := range uint64(bankWorkers) {
		all.Go(func() {
			for rnd := rand.New(rand.NewPCG(b.seed, n)); ctx.Err() == nil; {
				if err := b.work(ctx, n, rnd); err != nil {
					fail(err)
				}
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

// feed writes transfers. A transfer's content follows from its offset.
func (b *bank) feed(ctx context.Context) error {
	p, err := b.c.NewProducer(client.ProducerOptions{DeliveryTimeout: clientTimeout})
	if err != nil {
		return err
	}
	defer p.Discard()
	for n := int32(0); err == nil; n++ {
		_, err = p.Produce(ctx, client.Record{Topic: bankInput, Partition: n % bankPartitions, Pinned: true})
		time.Sleep(40 * time.Millisecond)
	}
	return err
}

func (b *bank) audit(ctx context.Context, r client.Range) error {
	return readCommitted(ctx, b.c, bankOutput, r, func(m *client.Message) error {
		b.audited.Add(1)
		return b.Read(m.Value)
	})
}

func (b *bank) progress() int64 { return b.audited.Load() }

// readCommitted passes a range of a topic to f.
func readCommitted(ctx context.Context, c *client.Client, topic string, r client.Range, f func(*client.Message) error) error {
	x, err := c.NewConsumer(client.ConsumerOptions{ReadCommitted: true})
	if err != nil {
		return err
	}
	defer x.Close()
	for err = x.AssignTopic(ctx, topic, r); err == nil; {
		var ms []client.Message
		ms, err = x.Poll(ctx)
		for i := 0; i < len(ms) && err == nil; i++ {
			err = f(&ms[i])
		}
	}
	if errors.Is(err, client.ErrEnd) {
		return nil
	}
	return err
}

func (b *bank) claim(ctx context.Context, worker uint64) (*client.TxnProducer, error) {
	return b.c.NewTxnProducer(ctx, fmt.Sprint("bank-", worker), client.TxnOptions{Timeout: 5 * time.Second})
}

var errWorkerAborts = errors.New("the worker aborts")

// work runs one instance of a worker, until it crashes or is fenced.
func (b *bank) work(ctx context.Context, worker uint64, rnd *rand.Rand) error {
	g, err := b.c.NewGroupConsumer(client.GroupOptions{Group: "bank", Topics: []string{bankInput}, ManualCommit: true,
		SessionTimeout: 3 * time.Second, Consumer: client.ConsumerOptions{MaxRecords: 20}})
	if err != nil {
		return err
	}
	defer g.Close()
	tx, err := b.claim(ctx, worker)
	if err != nil {
		return err
	}
	defer tx.Close()
	for instance := new(ledger.Instance); ; {
		in, err := g.Poll(ctx)
		if err != nil {
			return err
		}
		a := b.Begin(instance, transfersOf(in))
		err = tx.Transact(ctx, func() error {
			if err := cmp.Or(tx.CommitOffsets(ctx, g), post(ctx, tx, a), b.disturb(ctx, worker, instance, tx, rnd.IntN(30))); err != nil {
				return err
			}
			b.Committing(a)
			return nil
		})
		switch {
		case err == nil:
			b.Ended(a, true)
			b.commits.Add(1)
		case errors.Is(err, client.ErrTxnAbort), err == errWorkerAborts:
			b.Ended(a, false)
			b.aborts.Add(1)
		case errors.Is(err, wire.CodeFencedProducer), errors.Is(err, client.ErrClosed):
			b.crashes.Add(1)
			return nil
		default:
			return err
		}
	}
}

func transfersOf(in []client.Message) (transfers []ledger.Transfer) {
	for _, m := range in {
		transfers = append(transfers, ledger.Transfer{Partition: m.Partition, Offset: int64(m.Offset)})
	}
	return transfers
}

func post(ctx context.Context, tx *client.TxnProducer, a *ledger.Attempt) error {
	for _, p := range a.Postings {
		r := client.Record{Topic: bankOutput, Partition: int32(p.Account % bankPartitions), Pinned: true, Value: []byte(p.String())}
		if err := tx.ProduceAsync(ctx, r, nil); err != nil {
			return err
		}
	}
	return tx.Flush(ctx)
}

// disturb sometimes aborts, kills or replaces a worker that is about to commit.
func (b *bank) disturb(ctx context.Context, worker uint64, instance *ledger.Instance, tx *client.TxnProducer, chance int) error {
	switch chance {
	case 0, 1, 2:
		return errWorkerAborts
	case 3: // Close tells the cluster nothing, and races with the commit
		time.AfterFunc(rand.N(2*time.Millisecond), func() { tx.Close() })
	case 4:
		successor, err := b.claim(ctx, worker)
		if err != nil {
			return err
		}
		b.Fence(instance)
		return successor.Close()
	}
	return nil
}

// verify applies the remaining transfers, so that every one must be there once.
func (b *bank) verify(ctx context.Context) (string, error) {
	o := client.ProcessOptions{TxnID: "bank-0", Group: client.GroupOptions{Group: "bank", Topics: []string{bankInput}}}
	ends, err := b.inputEnds(ctx)
	if err != nil {
		return "", err
	}
	o.Group.Range.To = client.End()
	o.Group.RangeOf = func(_ context.Context, p client.TopicPartition) (client.Range, error) {
		return client.Range{To: client.At(wire.Offset(ends[p.Partition]))}, nil
	}
	err = b.c.Process(ctx, o, func(ctx context.Context, tx *client.TxnProducer, in []client.Message) error {
		a := b.Begin(new(ledger.Instance), transfersOf(in))
		defer b.Committing(a)
		return post(ctx, tx, a)
	})
	for open := true; open && err == nil; time.Sleep(100 * time.Millisecond) {
		var txns []wire.TxnDescription
		txns, err = b.c.ListTxns(ctx, true)
		open = slices.ContainsFunc(txns, func(d wire.TxnDescription) bool { return strings.HasPrefix(d.Producer.TxnID, "bank-") })
	}
	if err != nil {
		return "", err
	}
	summary := fmt.Sprintf("%d transfers, %d commits, %d aborts, %d workers killed or fenced", ends[0]+ends[1]+ends[2], b.commits.Load(), b.aborts.Load(), b.crashes.Load())
	return summary, cmp.Or(b.Reread(), b.audit(ctx, client.Range{To: client.End()}), b.Check(ends))
}

// inputEnds returns how many transfers each partition has.
func (b *bank) inputEnds(ctx context.Context) (ends []int64, err error) {
	found, err := b.c.Offsets(ctx, bankInput, client.End())
	for _, f := range found {
		ends = append(ends, int64(f.Offset))
	}
	return ends, err
}
