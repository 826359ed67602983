package teralogtest_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/teralogtest"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const year = 365 * 24 * time.Hour

func start(t *testing.T, opts ...teralogtest.Option) *teralogtest.Cluster {
	t.Parallel()
	return teralogtest.Start(t, append([]teralogtest.Option{teralogtest.Topic("t", 1)}, opts...)...)
}

func record(value string) client.Record { return client.Record{Topic: "t", Value: []byte(value)} }

func produce(t *testing.T, c *teralogtest.Cluster, value string) {
	p := must(c.Client().NewProducer(client.ProducerOptions{}))
	defer p.Close()
	must(p.Produce(t.Context(), record(value)))
}

// values returns what the topic holds now.
func values(t *testing.T, c *teralogtest.Cluster) (all []string) {
	x := must(c.Client().NewConsumer(client.ConsumerOptions{}))
	defer x.Close()
	ok(x.AssignTopic(t.Context(), "t", client.Range{From: client.Start(), To: client.End()}))
	for {
		ms, err := x.Poll(t.Context())
		if errors.Is(err, client.ErrEnd) {
			return all
		}
		for _, m := range must(ms, err) {
			all = append(all, string(m.Value))
		}
	}
}

// retryCounter returns a client that counts the requests which it repeats for lack of a response.
func retryCounter(t *testing.T, c *teralogtest.Cluster) (*client.Client, *atomic.Int32) {
	n := new(atomic.Int32)
	cl := must(client.New(client.Options{Servers: c.Servers(), Metrics: func(s client.Sample) {
		if _, refused := errors.AsType[*wire.Error](s.Err); s.Activity == client.ActivityRetry && !refused {
			n.Add(1)
		}
	}}))
	t.Cleanup(func() { cl.Close() })
	return cl, n
}

func TestKillLeader(t *testing.T) {
	testenv.Medium(t)
	c := start(t)
	partition := func() wire.PartitionStatus { return must(c.Client().ListPartitions(t.Context(), "t", 0))[0] }
	for _, value := range []string{"a", "b"} {
		leader := func() wire.NodeID { return partition().Leader }
		produce(t, c, value)
		old := leader()
		equal(t, c.KillLeader("t", 0), old)
		equal(t, leader() != old && leader() != wire.NoNode, true)
		produce(t, c, value)
		c.Restart()
		equal(t, len(partition().ISR), 3)
	}
	equal(t, values(t, c), "[a a b b]")
}

func TestRestartKeepsTheDisk(t *testing.T) {
	testenv.Medium(t)
	t.Parallel()
	c := teralogtest.Start(t)
	must(c.Client().CreateTopic(t.Context(), client.TopicSpec{Name: "t", Replication: 1}))
	produce(t, c, "a")
	c.KillLeader("t", 0)
	c.Restart()
	equal(t, values(t, c), "[a]")
}

func TestLoseOffsetCommit(t *testing.T) {
	testenv.Medium(t)
	c := start(t)
	produce(t, c, "a")
	cl, retries := retryCounter(t, c)
	g := must(cl.NewGroupConsumer(client.GroupOptions{Group: "g", Topics: []string{"t"}, ManualCommit: true}))
	must(g.Poll(t.Context()))
	other, first, second := c.LoseOffsetCommit("other"), c.LoseOffsetCommit("g"), c.LoseOffsetCommit("")
	equal(t, first.Fired(), false)
	retries.Store(0)
	ok(g.Commit(t.Context()))
	equal(t, []bool{other.Fired(), first.Fired(), second.Fired(), retries.Load() >= 2}, "[false true true true]")
	equal(t, must(cl.GroupOffsets(t.Context(), "g", "t"))[0].Offset, 1)
}

func TestLoseTxnCommit(t *testing.T) {
	testenv.Medium(t)
	c := start(t)
	lost := c.LoseTxnCommit("tx")
	c.KillLeader("t", 0) // the fault outlasts it, and the coordinators start without that broker
	cl, retries := retryCounter(t, c)
	tx := must(cl.NewTxnProducer(t.Context(), "tx", client.TxnOptions{}))
	for i, end := range []func(context.Context) error{tx.Abort, tx.Commit} {
		ok(tx.Begin())
		must(tx.Produce(t.Context(), record("a")))
		retries.Store(0)
		ok(end(t.Context()))
		equal(t, lost.Fired(), i == 1)
	}
	equal(t, retries.Load() > 0, true)
}

func TestGroupFaults(t *testing.T) {
	c := start(t)
	produce(t, c, "a")
	events := make(chan string, 100)
	note := func(what string) func([]client.TopicPartition) {
		return func([]client.TopicPartition) { events <- what }
	}
	g := must(c.Client().NewGroupConsumer(client.GroupOptions{Group: "g", Topics: []string{"t"}, ManualCommit: true,
		OnAssigned: note("assigned"), OnRevoked: note("revoked"), OnLost: note("lost")}))
	go func() {
		for t.Context().Err() == nil {
			ms, _ := g.Poll(t.Context())
			for _, m := range ms {
				events <- string(m.Value)
			}
		}
	}()
	expect := func(want string) {
		t.Helper()
		for event := range strings.FieldsSeq(want) {
			equal(t, <-events, event)
		}
	}

	expect("assigned a")
	c.Rebalance("g").Wait()
	expect("revoked assigned a")
	c.ExpireSessions("g").Wait()
	expect("lost assigned a")
}

func TestGroupFaultsFireOnlyOnceMembersPoll(t *testing.T) {
	c := start(t, teralogtest.Brokers(1))
	produce(t, c, "a")
	for name, inject := range map[string]func(string) *teralogtest.Fault{"rebalanced": c.Rebalance, "expired": c.ExpireSessions} {
		g := must(c.Client().NewGroupConsumer(client.GroupOptions{Group: name, Topics: []string{"t"}, ManualCommit: true}))
		must(g.Poll(t.Context()))
		f := inject(name)
		equal(t, f.Fired(), false)
		go func() {
			for t.Context().Err() == nil {
				g.Poll(t.Context())
			}
		}()
		f.Wait()
	}
}

func TestThrottle(t *testing.T) {
	testenv.Medium(t)
	c := start(t)
	throttle := c.Throttle(1)
	produce(t, c, strings.Repeat("a", 1000)) // the debt lasts a quarter of an hour
	equal(t, throttle.Fired(), false)
	p := must(c.Client().NewProducer(client.ProducerOptions{}))
	ok(p.ProduceAsync(t.Context(), record("b"), nil))
	throttle.Wait()
	equal(t, p.Buffered() > 0, true)
	c.Clear()
	ok(p.Flush(t.Context()))
	equal(t, len(values(t, c)), 2)
}

func TestAThrottleThatHasEndedStaysFired(t *testing.T) {
	testenv.Medium(t)
	c := start(t, teralogtest.Brokers(1))
	for _, end := range []func(){c.Clear, func() { c.Throttle(1 << 30) }} {
		throttle, refused := c.Throttle(1), make(chan struct{})
		notify := sync.OnceFunc(func() { close(refused) })
		cl := must(client.New(client.Options{Servers: c.Servers(), Metrics: func(s client.Sample) {
			if errors.Is(s.Err, wire.CodeQuota) {
				notify()
			}
		}}))
		defer cl.Close()
		p := must(cl.NewProducer(client.ProducerOptions{}))
		must(p.Produce(t.Context(), record(strings.Repeat("a", 1000))))
		ok(p.ProduceAsync(t.Context(), record("b"), nil))
		<-refused
		end()
		equal(t, throttle.Fired(), true)
		ok(p.Flush(t.Context()))
	}
}

func TestAdvanceClock(t *testing.T) {
	testenv.Medium(t)
	c, ctx := start(t, teralogtest.Topic("later", 1, "delay.target=t")), t.Context()
	p := must(c.Client().NewProducer(client.ProducerOptions{}))
	tx := must(c.Client().NewTxnProducer(ctx, "tx", client.TxnOptions{}))
	want := 0
	for _, schedule := range []func(now time.Time){
		func(now time.Time) { must(p.Schedule(ctx, record("at"), now.Add(time.Hour))) },
		func(time.Time) {
			must(p.ScheduleAll(ctx, []client.DelayedRecord{{Record: record("after"), After: time.Hour}}))
		},
		func(time.Time) {
			must(p.Produce(ctx, client.Record{Topic: "later", Headers: []wire.Header{{Key: []byte("delay"), Value: []byte("1h")}}}))
		},
		func(now time.Time) {
			ok(tx.Begin())
			must(tx.Schedule(ctx, record("txn"), now.Add(time.Hour)))
			ok(tx.Commit(ctx))
		},
	} {
		schedule(c.AdvanceClock(0))
		schedule(c.AdvanceClock(30 * time.Minute))
		equal(t, len(values(t, c)), want)
		for range 2 {
			c.AdvanceClock(30 * time.Minute)
			want++
			equal(t, len(values(t, c)), want)
		}
	}
}

func TestAdvanceClockMovesOnlyDelays(t *testing.T) {
	testenv.Medium(t)
	c, ctx := start(t), t.Context()
	produce(t, c, "a")
	g := must(c.Client().NewGroupConsumer(client.GroupOptions{Group: "g", Topics: []string{"t"}, ManualCommit: true}))
	must(g.Poll(ctx))
	tx := must(c.Client().NewTxnProducer(ctx, "tx", client.TxnOptions{}))
	ok(tx.Begin())
	must(tx.Produce(ctx, record("b")))

	now := c.AdvanceClock(10 * year)
	c.KillLeader("t", 0)
	c.Restart()
	equal(t, c.AdvanceClock(0).After(now), true)
	ack := must(tx.Produce(ctx, record("c")))
	ok(tx.CommitOffsets(ctx, g))
	ok(tx.Commit(ctx))
	equal(t, ack.Time < time.Now().Add(year).UnixMilli(), true)
	equal(t, values(t, c), "[a b c]")
}
