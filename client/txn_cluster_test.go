package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

// A txnRig is a cluster with the topics "in" and "out", of three partitions each.
type txnRig struct {
	*testing.T
	*testcluster.Cluster
	c   *client.Client
	p   *client.Producer
	ctx context.Context
}

func withTxnRig(t *testing.T, nodes int, f func(r txnRig)) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		r := txnRig{T: t, Cluster: testcluster.Start(t, nodes), ctx: ctx}
		var err error
		r.c, err = client.New(client.Options{Servers: r.Addrs(), Dialer: r.Net})
		r.is(err)
		defer r.c.Close()
		r.p, err = r.c.NewProducer(client.ProducerOptions{})
		r.is(err)
		for _, name := range []string{"in", "out"} {
			r.is(errorOf(r.c.CreateTopic(ctx, client.TopicSpec{Name: name, Partitions: 3})))
		}
		f(r)
	})
}

func errorOf[T any](_ T, err error) error { return err }

// is requires err to wrap each of want, or to be nil without any.
func (r txnRig) is(err error, want ...error) {
	r.Helper()
	if len(want) == 0 && err != nil || slices.ContainsFunc(want, func(w error) bool { return !errors.Is(err, w) }) {
		r.Fatalf("got %v, want %v", err, want)
	}
}

func (r txnRig) claim(id string, timeout time.Duration) *client.TxnProducer {
	r.Helper()
	tx, err := r.c.NewTxnProducer(r.ctx, id, client.TxnOptions{Timeout: timeout})
	r.is(err)
	return tx
}

func outRecord(partition int, value string) client.Record {
	return client.Record{Topic: "out", Partition: int32(partition), Pinned: true, Value: []byte(value)}
}

// open begins a transaction and writes the i-th value to partition i.
func (r txnRig) open(tx *client.TxnProducer, values ...string) {
	r.Helper()
	r.is(tx.Begin())
	for i, v := range values {
		r.is(tx.ProduceAsync(r.ctx, outRecord(i, v), nil))
	}
	r.is(tx.Flush(r.ctx))
}

// sees requires the sorted values that a consumer reads from "out".
func (r txnRig) sees(readCommitted bool, want string) {
	r.Helper()
	time.Sleep(time.Second) // of the bubble's time, for markers
	x, err := r.c.NewConsumer(client.ConsumerOptions{ReadUncommitted: !readCommitted})
	r.is(err)
	defer x.Close()
	end := client.End()
	if readCommitted {
		end = end.Stable() // or it would wait for open transactions
	}
	var got []string
	for err = x.AssignTopic(r.ctx, "out", client.Range{To: end}); err == nil; {
		var ms []client.Message
		ms, err = x.Poll(r.ctx)
		for _, m := range ms {
			got = append(got, string(m.Value))
		}
	}
	r.is(err, client.ErrEnd)
	if slices.Sort(got); strings.Join(got, " ") != want {
		r.Fatalf("read %q, want %q", got, want)
	}
}

func (r txnRig) coordinator(topic wire.TopicID, key string) int {
	states := r.Broker(1).Image().TopicByID(topic).States
	return int(states[wire.ShardOf(key, len(states))].Leader)
}

func TestTxnIsolation(t *testing.T) {
	withTxnRig(t, 1, func(r txnRig) {
		a, b := r.claim("a", 0), r.claim("b", 0)
		r.open(a, "a1", "a2")
		later := time.Now().Add(time.Hour)
		plain := outRecord(0, "plain")
		plain.Time = later
		r.is(errorOf(r.p.Produce(r.ctx, plain)))
		r.open(b, "b1", "b2", "b3")
		r.is(b.Commit(r.ctx))
		r.sees(true, "b3")
		if f, err := r.c.Offset(r.ctx, "out", 0, client.AtTime(client.EventTime, later.UnixMilli()).Stable()); err != nil || f.Offset != -1 {
			r.Fatalf("a time beyond the stable offset is at %+v, %v", f, err)
		}
		r.is(errorOf(r.c.Trim(r.ctx, "out", 0, 2)), wire.CodeOutOfRange)
		r.is(a.Abort(r.ctx))
		r.open(a, "a3")
		r.Kill(1)
		r.Restart(1)
		r.is(a.Commit(r.ctx))
		r.sees(true, "a3 b1 b2 b3 plain")
		r.sees(false, "a1 a2 a3 b1 b2 b3 plain")
	})
}

func TestTxnErrorsSayWhatToDo(t *testing.T) {
	withTxnRig(t, 1, func(r txnRig) {
		tx := r.claim("a", 2*time.Second)
		r.is(tx.Commit(r.ctx), client.ErrTxnMisuse, wire.CodeInvalidTxnState)
		r.is(tx.ProduceAsync(r.ctx, outRecord(0, "outside"), nil), client.ErrTxnMisuse)
		r.open(tx)
		r.is(tx.Begin(), client.ErrTxnMisuse)
		r.is(tx.Commit(r.ctx))

		r.open(tx, "beside a failure")
		r.is(errorOf(tx.ProduceAll(r.ctx, []client.Record{outRecord(0, strings.Repeat("x", 2<<20))}, nil)))
		r.is(tx.Commit(r.ctx), client.ErrTxnAbort, wire.CodeTooLarge)
		r.is(tx.Abort(r.ctx))

		r.open(tx, "timed out")
		time.Sleep(3 * time.Second)
		r.is(tx.Commit(r.ctx), client.ErrTxnAbort, wire.CodeTxnAborted)
		r.is(tx.Abort(r.ctx))

		r.open(tx, "by an operator")
		d, err := r.c.DescribeTxn(r.ctx, "a")
		r.is(errors.Join(err, r.c.AbortTxn(r.ctx, d.Producer)))
		r.is(errorOf(tx.Produce(r.ctx, outRecord(0, "late"))), client.ErrTxnAbort)
		r.is(tx.Abort(r.ctx))

		r.is(tx.Begin())
		r.is(tx.ProduceAsync(r.ctx, outRecord(0, "in flight"), nil))
		r.is(tx.Abort(r.ctx))

		r.open(tx, "kept")
		r.is(r.c.AbortTxn(r.ctx, d.Producer), wire.CodeInvalidTxnState)
		r.Kill(1)
		brief, cancel := context.WithTimeout(r.ctx, 100*time.Millisecond)
		defer cancel()
		r.is(tx.Commit(brief), client.ErrTxnRetry)
		r.is(tx.Abort(r.ctx), client.ErrTxnMisuse)
		r.Restart(1)
		r.is(tx.Commit(r.ctx))

		r.open(tx, "zombie")
		successor := r.claim("a", 0)
		r.is(tx.Commit(r.ctx), client.ErrTxnFatal, wire.CodeFencedProducer)
		r.is(tx.Begin(), client.ErrTxnFatal)
		successor.Close()
		r.is(successor.Begin(), client.ErrTxnFatal, client.ErrClosed)
		r.sees(true, "kept")
	})
}

func TestTxnWhileTopicsChange(t *testing.T) {
	withTxnRig(t, 1, func(r txnRig) {
		tx := r.claim("a", 0)
		r.open(tx, "a", "b", "c")
		r.is(errorOf(tx.Produce(r.ctx, client.Record{Topic: "in"})))
		r.is(r.c.AddPartitions(r.ctx, "out", 8, false))
		for _, v := range []string{"d", "e", "f", "g"} {
			r.is(tx.ProduceAsync(r.ctx, client.Record{Topic: "out", Key: []byte(v), Value: []byte(v)}, nil))
		}
		r.is(tx.Flush(r.ctx))
		r.is(r.c.DeleteTopic(r.ctx, r.Broker(1).Image().Topic("in").ID))
		r.is(tx.Commit(r.ctx))
		r.open(tx, "h")
		r.is(tx.Commit(r.ctx))
		r.sees(true, "a b c d e f g h")
	})
}

func TestTxnOffsetsFollowTheOutcome(t *testing.T) {
	withTxnRig(t, 1, func(r txnRig) {
		r.is(errorOf(r.p.Produce(r.ctx, client.Record{Topic: "in"})))
		g, err := r.c.NewGroupConsumer(client.GroupOptions{Group: "g", Topics: []string{"in"}, ManualCommit: true, Range: client.Range{To: client.End()}})
		r.is(err)
		tx := r.claim("a", 0)
		for _, end := range []func(context.Context) error{tx.Abort, tx.Commit} {
			r.is(errorOf(g.Poll(r.ctx)))
			r.open(tx, "once")
			r.is(tx.CommitOffsets(r.ctx, g))
			r.is(end(r.ctx))
		}
		g.Rewind()
		r.is(errorOf(g.Poll(r.ctx)), client.ErrEnd)
		r.sees(true, "once")
	})
}

// TestProcessExactlyOnce has a worker join late, one stall until it loses its
// partitions, and a coordinator die.
func TestProcessExactlyOnce(t *testing.T) {
	withTxnRig(t, 3, func(r txnRig) {
		var want []string
		for i := range 60 {
			want = append(want, fmt.Sprintf("%02d", i))
			r.is(r.p.ProduceAsync(r.ctx, client.Record{Topic: "in", Key: []byte(want[i])}, nil))
		}
		r.is(r.p.Flush(r.ctx))
		var workers sync.WaitGroup
		for _, id := range []string{"a", "b"} {
			calls, o := 0, client.ProcessOptions{TxnID: id, Group: client.GroupOptions{Group: "g", Topics: []string{"in"}, Range: client.Range{To: client.End()},
				ProcessTimeout: 3 * time.Second, SessionTimeout: 2 * time.Second, Consumer: client.ConsumerOptions{MaxRecords: 3}}}
			workers.Go(func() {
				err := r.c.Process(r.ctx, o, func(ctx context.Context, tx *client.TxnProducer, in []client.Message) (err error) {
					for i, m := range in {
						err = errors.Join(err, tx.ProduceAsync(ctx, outRecord(i, string(m.Key)), nil))
					}
					if calls++; calls == 2 && id == "b" {
						time.Sleep(5 * time.Second)
					}
					time.Sleep(200 * time.Millisecond)
					return err
				})
				if err != nil {
					r.Errorf("worker %s: %v", id, err)
				}
			})
			time.Sleep(700 * time.Millisecond)
		}
		r.Kill(r.coordinator(coord.TransactionsTopic, "a"))
		workers.Wait()
		r.sees(true, strings.Join(want, " "))
	})
}

func TestProduceAt(t *testing.T) {
	withTxnRig(t, 1, func(r txnRig) {
		errs := make(chan error, 4)
		for range cap(errs) {
			go func() { errs <- errorOf(r.p.ProduceAt(r.ctx, 0, outRecord(1, "a"), outRecord(1, "b"))) }()
		}
		conflicts := 0
		for range cap(errs) {
			if c, ok := errors.AsType[*client.ConflictError](<-errs); ok && c.End == 2 {
				conflicts++
			}
		}
		if ack, err := r.p.ProduceAt(r.ctx, 2, outRecord(1, "c")); err != nil || ack.Offset != 2 || conflicts != 3 {
			r.Fatalf("%d conflicts among 4, then %+v, %v", conflicts, ack, err)
		}
		r.is(errorOf(r.p.ProduceAt(r.ctx, 3, outRecord(1, "d"), outRecord(2, "e"))), wire.CodeInvalidRequest)
		r.sees(false, "a b c")
	})
}

func TestScheduleThroughFailover(t *testing.T) {
	withTxnRig(t, 3, func(r txnRig) {
		due := time.Now().Add(4 * time.Second)
		ids, err := r.p.ScheduleAll(r.ctx, []client.DelayedRecord{
			{Record: outRecord(0, "at"), At: due}, {Record: outRecord(1, "after"), After: 4 * time.Second},
			{Record: outRecord(0, "cancelled"), At: due}, {Record: outRecord(0, "distant"), After: wire.MaxDelay}})
		r.is(err)
		r.is(errorOf(r.p.Schedule(r.ctx, outRecord(0, "too far"), due.Add(wire.MaxDelay))), wire.CodeInvalidDelay)
		tx := r.claim("a", 0)
		for _, end := range []func(context.Context) error{tx.Abort, tx.Commit} {
			r.is(tx.Begin())
			r.is(errorOf(tx.Schedule(r.ctx, outRecord(2, "once"), due)))
			r.is(end(r.ctx))
		}
		r.Kill(r.coordinator(coord.DelaysTopic, ids[0].Target.String()))
		r.is(r.c.CancelDelay(r.ctx, ids[2]))
		r.sees(false, "")
		time.Sleep(time.Until(due))
		r.sees(false, "after at once")
		r.is(r.c.CancelDelay(r.ctx, ids[0]), wire.CodeUnknownDelay)
		if l, err := r.c.ListDelays(r.ctx, "out", 10); err != nil || len(l.Records) != 1 || l.Records[0].ID != ids[3] {
			r.Fatalf("pending: %+v, %v", l, err)
		}
	})
}

func TestTxnAcrossARestore(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		withTxnRig(t, nodes, func(r txnRig) {
			open, idle := r.claim("open", 10*time.Minute), r.claim("idle", 10*time.Minute)
			r.open(open, "saved")
			restore := r.Backup()
			r.is(errorOf(open.Produce(r.ctx, outRecord(1, "undone"))))
			r.open(idle, "undone")
			unsaved := r.claim("unsaved", 10*time.Minute)
			r.open(unsaved, "undone")
			restore()

			r.is(open.Commit(r.ctx), client.ErrTxnFatal, wire.CodeFencedProducer)
			r.is(errorOf(idle.Produce(r.ctx, outRecord(1, "later"))), wire.CodeFencedProducer)
			r.is(idle.Abort(r.ctx), client.ErrTxnFatal)
			r.is(unsaved.Abort(r.ctx), client.ErrTxnFatal)

			next := r.claim("idle", 10*time.Minute)
			r.open(next, "new")
			r.Backup() // a mere restart fences nobody
			r.is(next.Commit(r.ctx))
			r.sees(true, "new")
		})
	}
}
