package scored

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/teralog/teralog/bench/internal/cmdline"
	"github.com/teralog/teralog/bench/internal/host"
	"github.com/teralog/teralog/bench/internal/loadgen"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/internal/cli/flagset"
)

const txnHelp = `Usage: teralog bench txn [flags]

Compares transactional with idempotent produce, and read_committed with plain
consume, in alternating rounds; the medians are reported. Then it measures the
time from the call of Commit until a read_committed consumer has the record.

  teralog bench txn --volume 2GB --rounds 5
`

// A txnBench measures on one cluster.
type txnBench struct {
	c        *client.Client
	tx       *client.TxnProducer
	topic    string
	chunk    []client.Record
	chunks   int
	interval time.Duration
}

// RunTxn is the command `teralog bench txn`.
func RunTxn(ctx context.Context, args []string, start loadgen.Start, _ io.Reader, out, notes io.Writer) error {
	l, f := clusterLoad("txn", txnHelp, 6)
	b, volume := txnBench{interval: 100 * time.Millisecond}, int64(256<<20)
	f.Var(flagset.Size(&volume), "volume", "bytes written in each run")
	f.Var(flagset.Size(&l.Size), "size", "bytes of a record's value")
	f.Var(flagset.Duration(&b.interval), "commit-every", "length of a transaction")
	rounds := f.Int("rounds", 3, "runs of each kind")
	commits := f.Int("commits", 300, "transactions in the latency run")
	return runScored(ctx, l, f, args, out, func() (scores []Score, err error) {
		if *rounds < 1 || *commits < 1 || l.Size < 1 {
			return nil, cmdline.Usage(errors.New("--rounds, --commits and --size must be at least 1"))
		}
		b.chunk = slices.Repeat([]client.Record{{Topic: l.Topic, Value: make([]byte, l.Size)}}, int(max(256<<10/l.Size, 1)))
		b.topic, b.chunks = l.Topic, int(max(volume/l.Size/int64(len(b.chunk)), 1))
		// Otherwise a virtual machine charges some runs for fresh page cache and not others.
		release, err := host.WarmMemory(ctx, 2*volume*int64(l.Nodes))
		if err != nil {
			return nil, err
		}
		defer release()
		return loadgen.WithTopic(ctx, l, start, func(t *loadgen.Target) ([]Score, error) {
			b.c = t.Client
			return b.measure(ctx, *rounds, *commits, loadgen.NewDisplay(notes, l.Quiet))
		})
	})
}

// txnBenchOptions keep the buffer small, or a commit would wait for a backlog
// and transactions would last longer than asked.
var txnBenchOptions = client.ProducerOptions{BufferBytes: 8 << 20}

func (b *txnBench) measure(ctx context.Context, rounds, commits int, d *loadgen.Display) (_ []Score, err error) {
	if b.tx, err = b.c.NewTxnProducer(ctx, "bench", client.TxnOptions{Producer: txnBenchOptions}); err != nil {
		return nil, err
	}
	defer b.tx.Close()
	latency, err := b.visibility(ctx, commits) // first, while the disk has nothing to write back
	if err != nil {
		return nil, err
	}
	runs := []func() error{
		func() error { return produceChunks(ctx, b.c, txnBenchOptions, b.chunk, b.chunks) },
		func() error { return b.produceTransactional(ctx) },
		func() error { return b.consume(ctx, false) }, func() error { return b.consume(ctx, true) },
	}
	var rates [4][]float64
	for round := range rounds {
		for _, i := range [][]int{{0, 1, 2, 3}, {0, 1, 3, 2}}[round%2] {
			if i < 2 {
				err = b.empty(ctx)
			}
			began := time.Now()
			if err = cmp.Or(err, runs[i]()); err != nil {
				return nil, err
			}
			rates[i] = append(rates[i], float64(b.chunks*len(b.chunk))/time.Since(began).Seconds())
		}
		d.Say("round %d of %d", round+1, rounds)
	}
	ratio := func(name string, i int, target float64) Score {
		base, own := loadgen.SpreadOf(rates[i]).Median, loadgen.SpreadOf(rates[i+1]).Median
		return AtLeast(name, loadgen.Over(own, base), target, "times", fmt.Sprintf("%.0f against %.0f records/s", own, base))
	}
	s := loadgen.SpreadOf(latency)
	return []Score{
		ratio("transactional against idempotent produce", 0, 0.9),
		ratio("read_committed against plain consume", 2, 0.95),
		AtMost("commit to visible, P50", s.Median, 5, "ms", fmt.Sprintf("longest %.1f ms of %s", s.Max, loadgen.Plural(commits, "commit"))),
	}, nil
}

// empty trims all partitions together, since each trim waits for the replicas.
func (b *txnBench) empty(ctx context.Context) error {
	ends, err := b.c.Offsets(ctx, b.topic, client.End().Stable())
	errs := task.Parallel(len(ends), func(i int) error {
		_, err := b.c.Trim(ctx, b.topic, ends[i].Partition, ends[i].Offset)
		return err
	})
	return cmp.Or(err, cmp.Or(errs...))
}

// produceChunks writes chunk n times with a new producer, and waits for every acknowledgement.
func produceChunks(ctx context.Context, c *client.Client, o client.ProducerOptions,
	chunk []client.Record, n int) error {
	p, err := c.NewProducer(o)
	if err != nil {
		return err
	}
	var failed error
	for i := 0; i < n && err == nil; i++ {
		_, err = p.ProduceAll(ctx, chunk, func(_, _ int, _ client.Ack, err error) { failed = cmp.Or(failed, err) })
	}
	err = cmp.Or(err, p.Flush(ctx), p.Close())
	return cmp.Or(err, failed)
}

func (b *txnBench) produceTransactional(ctx context.Context) (err error) {
	for left, due := b.chunks, time.Now(); left > 0 && err == nil; {
		err = b.tx.Transact(ctx, func() (err error) {
			for first := true; left > 0 && err == nil && (first || time.Since(due) < b.interval); first = false {
				_, err = b.tx.ProduceAll(ctx, b.chunk, nil)
				left--
			}
			due = time.Now() // the commit counts toward the next interval
			return err
		})
	}
	return err
}

// consume reads what one run has written.
func (b *txnBench) consume(ctx context.Context, readCommitted bool) error {
	left, o := b.chunks*len(b.chunk), client.ConsumerOptions{ReadUncommitted: !readCommitted}
	return loadgen.ReadTopic(ctx, b.c, o, b.topic, client.Range{}, func(records []client.Message) error {
		if left -= len(records); left <= 0 {
			return client.ErrEnd
		}
		return nil
	})
}

// visibility returns the ms from each Commit call to the record's arrival.
func (b *txnBench) visibility(ctx context.Context, commits int) (ms []float64, err error) {
	x, err := b.c.NewConsumer(client.ConsumerOptions{ReadCommitted: true})
	if err != nil {
		return nil, err
	}
	defer x.Close()
	for err = x.AssignTopic(ctx, b.topic, client.Range{From: client.End()}); len(ms) < commits && err == nil; {
		var began time.Time
		err = b.tx.Transact(ctx, func() error {
			_, err := b.tx.Produce(ctx, b.chunk[0])
			began = time.Now()
			return err
		})
		if err == nil {
			_, err = x.Poll(ctx)
		}
		ms = append(ms, time.Since(began).Seconds()*1e3)
	}
	return ms, err
}
