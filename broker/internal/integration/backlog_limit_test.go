package integration

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestLimitCoversTheWholeTopic(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, written int, more string) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newBacklogRig(t, 3, withEmptyStore())
				r.create(6, "backlog.bytes=256KiB "+more)
				r.commit("payments", 0, 0)
				r.fill(written)
				var bytes int64
				for n := range int32(6) {
					bytes += int64(r.offset(n, client.End())) * (recordBytes + wire.HeaderSize)
				}
				if bytes < limit*95/100 || bytes > limit*105/100 {
					t.Fatalf("refused at %d bytes, want about %d", bytes, limit)
				}
				r.wantFinding(`backlog_full: group "payments"`)

				r.Kill(r.leader(0))
				time.Sleep(5 * time.Second)
				r.Restart()
				if n := r.fill(6); n > 0 {
					t.Fatalf("%d records were accepted after a failover", n)
				}
				for n := range int32(6) {
					r.commit("payments", n, r.offset(n, client.End()))
				}
				r.write(0, 50)
				time.Sleep(time.Second)
				r.wantFinding(`^$`)
			})
		})
	}
	f("even", 6, "")
	f("one hot partition, tiered", 1, "tier=on local.retention.bytes=1")
}

func TestWithoutCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 3)
		r.create(1, "backlog.bytes=256KiB retention.bytes=64KiB")
		r.write(0, 50)
		r.commit("payments", 0, 50)
		// The coordinator can then answer, but not confirm, if it runs at all.
		r.ok(r.c.AlterTopic(r.ctx, "@groups", client.TopicChange{Set: settings("min.insync.replicas=3")}))
		time.Sleep(time.Second)
		r.Stop(r.leader(0)%3 + 1)
		if n := r.fill(1); n < 200 {
			t.Fatalf("only %d records were accepted", n)
		}
		time.Sleep(10 * time.Second)
		r.wantStart("without a confirmation", 0, 0)
		r.wantFinding(`backlog_unknown: .*"payments"`)
		r.Restart()
		r.wantStart("with the coordinator back", 0, 50)
	})
}

// One producer floods the hot topic beyond its buffer, with several batches in flight.
func TestOtherTopicsGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.create(1, "backlog.bytes=256KiB")
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "orders", Partitions: 1}))
		p := r.producer(client.ProducerOptions{BufferBytes: 64 << 10})
		const total = 600
		go func() {
			for n := range total {
				p.ProduceAsync(r.ctx, hotRecord(0, n), nil)
			}
		}()
		for range 100 {
			time.Sleep(100 * time.Millisecond)
			began := time.Now()
			must(p.Produce(r.ctx, client.Record{Topic: "orders", Value: make([]byte, 2*recordBytes)}))
			if took := time.Since(began); took > 5*time.Millisecond {
				t.Fatalf("an order took %v", took)
			}
		}
		r.wantFinding(`backlog_full`)

		g := must(r.c.NewGroupConsumer(client.GroupOptions{Group: "payments", Topics: []string{"hot"}, CommitInterval: time.Second}))
		defer g.Close()
		for n := 0; n < total; {
			for _, m := range must(g.Poll(r.ctx)) {
				if !bytes.Equal(m.Value, hotRecord(0, n).Value) {
					t.Fatalf("got record %.5s, want %d", m.Value, n)
				}
				n++
			}
		}
	})
}

func TestRetryOfAStoredBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.create(1, "backlog.bytes=256KiB")
		f := func(sequence int32, code wire.Code, base wire.Offset) {
			t.Helper()
			b := wire.NewBuilder(wire.BuilderOptions{MaxBytes: 4096, Topic: r.Broker(1).Image().Topic("hot").ID})
			must(b.Add(1, nil, []byte("v"), nil))
			batch := wire.Batch(must(b.Build()).B)
			batch.SetProducer(999_999, 0, sequence)
			var resp wire.ProduceResponse
			r.ok(r.Call(1, &wire.ProduceRequest{Acks: wire.AcksAll, Batches: []wire.Batch{batch}}, &resp))
			if got := resp.Results[0]; got.Code != code || got.Base != base {
				t.Fatalf("sequence %d: got %+v, want %v at offset %d", sequence, got, code, base)
			}
		}
		f(0, wire.CodeOK, 0)
		r.fill(1)
		r.Stop(1)
		r.Restart()
		f(1, wire.CodeBusy, -1)
		f(2, wire.CodeBusy, -1)
		f(0, wire.CodeOK, 0)
	})
}

func TestDelaysAndRetriesPass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.create(1, "backlog.bytes=4KiB")
		records := r.fill(1) + 1
		must(r.p.Schedule(r.ctx, hotRecord(0, 0), time.Now().Add(time.Second)))
		r.Await("the delayed record", func() bool { return int(r.offset(0, client.End())) == records })

		// Another group fails every record, while the topic stays at its limit.
		r.alter("backlog.groups=payments,failing")
		o := client.HandlerOptions{Retry: client.RetryPolicy{Delays: []time.Duration{time.Second}}}
		o.Group, o.Topics, o.Range.To = "failing", []string{"hot"}, client.End()
		r.ok(r.c.Handle(r.ctx, o, func(context.Context, client.Delivery) error { return errors.New("down") }))
		for _, err := range r.c.DeadLetters(r.ctx, "failing") {
			r.ok(err)
			records--
		}
		if records != 0 {
			t.Fatalf("%d records did not become dead letters", records)
		}
	})
}

func TestTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 3)
		r.create(3, "backlog.bytes=16KiB")
		tx := must(r.c.NewTxnProducer(r.ctx, "tx", client.TxnOptions{Producer: client.ProducerOptions{DeliveryTimeout: 5 * time.Second}}))
		defer tx.Close()
		// The group can read none of this, and the transaction needs further partitions.
		beyondLimit := func() {
			r.ok(tx.Begin())
			for n := range 90 {
				must(tx.Produce(r.ctx, hotRecord(int32(n/30), n)))
				time.Sleep(50 * time.Millisecond)
			}
		}
		beyondLimit()
		if n := r.fill(3); n > 0 {
			t.Fatalf("%d plain records were accepted behind the transaction", n)
		}
		r.ok(tx.Abort(r.ctx))
		beyondLimit() // aborted records are no backlog
		r.ok(tx.Commit(r.ctx))

		time.Sleep(time.Second)
		r.ok(tx.Begin())
		if _, err := tx.Produce(r.ctx, hotRecord(0, 0)); !errors.Is(err, wire.CodeBusy) {
			t.Fatalf("a new transaction: got %v, want BUSY", err)
		}
		r.ok(tx.Abort(r.ctx))
		for n := range int32(3) {
			r.commit("payments", n, 61) // before the commit marker
		}
		r.alter("backlog.bytes=1KiB retention.age=1s")
		time.Sleep(3 * time.Second)
		r.wantFinding(`^$`)
		r.write(0, 1)
	})
}

// Only the limits on what is stored let other topics exceed the buffer.
func TestRateQuotaKeepsBufferBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "hot", Partitions: 1, Settings: settings("quota.bytes=1KiB")}))
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "orders", Partitions: 1}))
		p := r.producer(client.ProducerOptions{BufferBytes: 64 << 10, DeliveryTimeout: 5 * time.Second})
		for range 20 {
			time.Sleep(10 * time.Millisecond)
			for p.TryProduce(r.ctx, hotRecord(0, 0), nil) == nil {
			}
		}
		order := client.Record{Topic: "orders", Value: make([]byte, 8*recordBytes)}
		if err := p.TryProduce(r.ctx, order, nil); !errors.Is(err, client.ErrBufferFull) {
			t.Fatalf("got %v, want a full buffer", err)
		}
	})
}

// The group gets no record that it could commit.
func TestAbortedRecordsInTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1, withEmptyStore())
		r.create(1, "backlog.bytes=16KiB tier=on local.retention.bytes=1")
		r.write(0, 1)
		tx := must(r.c.NewTxnProducer(r.ctx, "tx", client.TxnOptions{}))
		defer tx.Close()
		r.ok(tx.Begin())
		for n := range 90 {
			must(tx.Produce(r.ctx, hotRecord(0, n)))
		}
		r.ok(tx.Abort(r.ctx))
		time.Sleep(10 * time.Second)
		r.Stop(1)
		r.Restart()
		time.Sleep(5 * time.Second)
		r.wantFinding(`backlog_full`) // the first record is readable
		r.commit("payments", 0, 1)
		time.Sleep(5 * time.Second)
		r.write(0, 1)
	})
}
