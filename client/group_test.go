package client_test

import (
	"regexp"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestGroupCommitsOnlyProcessedRecords(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(6, 1)
		o := groupOptions()
		o.Consumer.MaxRecords = 2
		g := r.member(r.c, o)
		r.wantPoll(g, 0, 1)
		time.Sleep(2 * time.Second)
		r.equal("lag while the first records are processed", r.lag(), 6)
		r.wantPoll(g, 2, 3)
		r.ok(g.Close())

		g = r.member(r.c, o)
		r.wantPoll(g, 2, 3)
		r.ok(g.Commit(r.ctx))
		r.wantPoll(g, 4, 5)
		g.Rewind()
		r.wantPoll(g, 4, 5)
		r.fails(g.CommitRecords(r.ctx, client.Message{Topic: "other"}), client.ErrNotAssigned)
		r.ok(g.CommitOffsets(r.ctx, client.GroupOffset{TopicPartition: g.Assignment()[0], Offset: 5, Metadata: "note"}))
		r.ok(g.Close())
		offsets, err := r.c.GroupOffsets(r.ctx, "g", "t")
		r.ok(err)
		r.equal("commit", offsets[0].String()+offsets[0].Metadata, "t/0@5note")
		r.fails(g.Commit(r.ctx), client.ErrClosed)
	})
}

func TestGroupHandsOverWithoutRepeatsThroughFailover(t *testing.T) {
	withGroupRig(t, 3, 6, func(r *groupRig) {
		var seen numberLog
		var revoked atomic.Int32
		o := groupOptions()
		o.OnRevoked = func(p []client.TopicPartition) { revoked.Add(int32(len(p))) }
		flow := func() {
			for range 10 {
				r.produce(20, 20)
				time.Sleep(20 * time.Millisecond)
			}
			r.Await("no lag", func() bool { return r.lag() == 0 })
		}
		var last *client.GroupConsumer
		for range 3 {
			last = r.member(r.c, o)
			go r.consume(last, &seen)
			flow()
		}
		r.equal("revoked partitions", revoked.Load(), 3+2)
		before := r.describe()
		r.Kill(int(before.Coordinator))
		flow()
		time.Sleep(o.SessionTimeout)
		r.equal("generation after the failover", r.describe().Generation, before.Generation)
		r.ok(last.Close())
		flow()
		r.equal("records and distinct records", []int{len(seen.all()), len(seen.firsts())}, []int{r.produced, r.produced})
	})
}

func TestGroupEndWaitsForCrashedMembers(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(3, 1)
		c, crash := r.newClient()
		o := groupOptions()
		o.Consumer.MaxRecords = 1
		zombie := r.member(c, o)
		r.wantPoll(zombie, 0)
		var seen numberLog
		g := r.member(r.c, untilEnd())
		r.fails(r.consume(g, &seen), client.ErrEnd)
		r.equal("read beside a live owner", seen.all(), "[]")
		r.ok(g.Close())
		crash()
		r.fails(r.consume(r.member(r.c, untilEnd()), &seen), client.ErrEnd)
		r.equal("read after its crash", seen.all(), "[0 1 2]")
		r.wantPoll(zombie) // although it has fetched more
	})
}

func TestGroupMemberRejoinsAfterLosingItsPartitions(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(1, 1)
		var events []string
		o := groupOptions()
		o.ProcessTimeout, o.Instance = time.Second, "pod"
		o.OnAssigned = func([]client.TopicPartition) { events = append(events, "assigned") }
		o.OnLost = func([]client.TopicPartition) { events = append(events, "lost") }
		g := r.member(r.c, o)
		r.wantPoll(g, 0)
		r.ok(g.Pause("t", 0))
		time.Sleep(3 * time.Second)
		r.fails(g.Commit(r.ctx), wire.CodeUnknownMember)
		r.wantPoll(g, 0)
		r.equal("callbacks", events, "[assigned lost assigned]")

		successor := r.member(r.c, o)
		r.wantPoll(successor, 0)
		r.fails(r.consume(g, new(numberLog)), wire.CodeFencedInstance)
		r.ok(successor.Close())
		r.equal("members after a static one has closed", r.describe().MemberCount, 1)
	})
}

func TestGroupNeverResetsSilently(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(5, 1)
		r.ok(r.c.SetGroupOffsets(r.ctx, "g", client.GroupOffset{Topic: "t", Offset: 1}))
		_, err := r.c.Trim(r.ctx, "t", 0, 4)
		r.ok(err)
		o := groupOptions()
		g := r.member(r.c, o)
		r.fails(r.consume(g, new(numberLog)), wire.CodeOutOfRange)
		r.ok(g.Close())
		o.Consumer.Reset = client.ResetStart
		if _, err := r.c.NewGroupConsumer(o); err == nil {
			t.Error("a reset policy without OnReset was accepted")
		}
		var reset []wire.Offset
		o.OnReset = func(cause *client.FetchError, to wire.Offset) { reset = append(reset, cause.Offset, to) }
		r.wantPoll(r.member(r.c, o), 4)
		r.equal("reset", reset, "[1 4]")
	})
}

func TestGroupFromEndMissesNothingLater(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(2, 1)
		o := client.GroupOptions{Group: "g", Pattern: regexp.MustCompile("^t"), Range: client.Range{From: client.End()}}
		g := r.member(r.c, o)
		r.wantPoll(g)
		r.ok(g.Close())

		var seen numberLog
		r.ok(r.c.AddPartitions(r.ctx, "t", 3, false))
		r.produce(20, 20)
		go r.consume(r.member(r.c, o), &seen)
		r.Await("records written while the group was stopped", func() bool { return len(seen.all()) == 20 })
		for want := 21; want <= 22; want++ {
			id, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "t2"})
			r.ok(err)
			c, _ := r.newClient()
			p, err := c.NewProducer(client.ProducerOptions{})
			r.ok(err)
			_, err = p.Produce(r.ctx, client.Record{Topic: "t2"})
			r.ok(err)
			r.Await("the first record of a new topic", func() bool { return len(seen.all()) == want })
			r.ok(r.c.DeleteTopic(r.ctx, id))
		}
	})
}

func TestGroupLagCountsOnlyReadableRecords(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		for range 20 {
			r.produce(10, 1)
		}
		lagAt := func(offset wire.Offset) wire.Lag {
			r.ok(r.c.SetGroupOffsets(r.ctx, "g", client.GroupOffset{Topic: "t", Offset: offset}))
			return r.describe().Partitions[0].Lag
		}
		time.Sleep(time.Second)
		topics, err := r.c.DescribeTopics(r.ctx, "t")
		r.ok(err)
		all := lagAt(0)
		r.equal("lag", []any{all.Records, all.Bytes, all.Millis >= 1000}, []any{200, topics[0].Partitions[0].Bytes, true})

		txn, err := r.c.NewTxnProducer(r.ctx, "x", client.TxnOptions{})
		r.ok(err)
		for _, outcome := range []error{nil, client.ErrEnd} {
			r.fails(txn.Transact(r.ctx, func() error {
				_, err := txn.Produce(r.ctx, client.Record{Topic: "t"})
				r.ok(err)
				return outcome
			}), outcome)
		}
		time.Sleep(time.Second)
		r.equal("lag before a committed record", lagAt(200).Records, 1)
		r.equal("lag before markers and an aborted record", lagAt(201), wire.Lag{})
	})
}
