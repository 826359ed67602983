package client_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

// lingering returns a client and its producer, which has accepted n records for "t" and sent none.
func (r *groupRig) lingering(n int, done func(client.Ack, error)) (*client.Client, *client.Producer) {
	c, _ := r.newClient()
	p, err := c.NewProducer(client.ProducerOptions{Linger: time.Minute})
	r.ok(err)
	for range n {
		r.ok(p.ProduceAsync(r.ctx, client.Record{Topic: "t", Value: []byte("v")}, done))
	}
	return c, p
}

func (r *groupRig) stored() wire.Offset {
	end, err := r.c.Offset(r.ctx, "t", 0, client.End())
	r.ok(err)
	return end.Offset
}

func TestCloseFlushes(t *testing.T) {
	withGroupRig(t, 3, 1, func(r *groupRig) {
		_, p := r.lingering(100, nil)
		r.ok(p.Close())
		r.equal("records after the producer's Close", r.stored(), 100)
		r.fails(p.ProduceAsync(r.ctx, client.Record{Topic: "t"}, nil), client.ErrClosed)
		r.ok(p.Close())

		c, _ := r.lingering(100, nil)
		r.ok(c.Close())
		r.equal("records after the client's Close", r.stored(), 200)

		_, p = r.lingering(100, nil)
		p.Discard()
		r.equal("records after Discard", r.stored(), 200)
	})
}

func TestCloseReportsWhatItGivesUp(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		failed := 0
		_, p := r.lingering(3, func(_ client.Ack, err error) {
			if err != nil {
				failed++
			}
		})
		c, _ := r.lingering(4, nil)
		second, err := c.NewProducer(client.ProducerOptions{Linger: time.Minute})
		r.ok(err)
		r.ok(second.ProduceAsync(r.ctx, client.Record{Topic: "t"}, nil))
		r.Stop(1)

		f := func(close func() error, want ...string) {
			r.t.Helper()
			start := time.Now()
			err := close()
			r.fails(err, client.ErrClosed)
			r.equal("the wait", time.Since(start).Round(time.Second), 30*time.Second)
			for _, part := range want {
				if !strings.Contains(err.Error(), part) {
					r.t.Errorf("%q lacks %q", err, part)
				}
			}
		}
		f(p.Close, "3 accepted records")
		r.equal("callbacks with an error", failed, 3)
		f(c.Close, "4 accepted records", "1 accepted records")
	})
}

func TestCloseRefusesWaitingRecords(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		p, err := r.c.NewProducer(client.ProducerOptions{BufferBytes: 64 << 10})
		r.ok(err)
		record := client.Record{Topic: "t", Value: make([]byte, 1000)}
		r.ok(errorOf(p.Produce(r.ctx, record)))
		r.Stop(1)
		accepted, refusal := 1, make(chan error)
		go func() {
			for ; ; accepted++ {
				if err := p.ProduceAsync(r.ctx, record, nil); err != nil {
					refusal <- err
					return
				}
			}
		}()
		time.Sleep(time.Second)
		closed := make(chan error)
		go func() { closed <- p.Close() }()
		r.fails(<-refusal, client.ErrClosed)
		r.Restart(1)
		r.ok(<-closed)
		r.equal("records", r.stored(), accepted)
	})
}

func TestFailuresWithoutACallbackAreReported(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		huge := client.Record{Topic: "t", Value: make([]byte, 2<<20)}
		r.ok(r.producer.ProduceAsync(r.ctx, huge, func(client.Ack, error) {}))
		r.ok(r.producer.Flush(r.ctx))

		r.ok(r.producer.ProduceAsync(r.ctx, huge, nil))
		r.fails(r.producer.Flush(r.ctx), wire.CodeTooLarge)
		r.ok(r.producer.Flush(r.ctx))

		r.ok(errorOf(r.producer.ProduceAll(r.ctx, []client.Record{huge}, nil)))
		time.Sleep(time.Second)
		r.fails(r.producer.Close(), wire.CodeTooLarge)
	})
}

func TestCloseReportsAnOpenTransaction(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		begin := func(id string) (*client.Client, *client.TxnProducer) {
			c, _ := r.newClient()
			tx, err := c.NewTxnProducer(context.Background(), id, client.TxnOptions{})
			r.ok(err)
			r.ok(tx.Begin())
			r.ok(tx.ProduceAsync(r.ctx, client.Record{Topic: "t"}, nil))
			return c, tx
		}
		_, tx := begin("a")
		r.fails(tx.Close(), client.ErrClosed)
		c, _ := begin("b")
		r.fails(c.Close(), client.ErrClosed)
		c, tx = begin("c")
		r.ok(tx.Commit(r.ctx))
		r.ok(c.Close())
	})
}
