package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/wire"
)

func TestTxnRefusesOffsetsOfAbandonedPoll(t *testing.T) {
	withGroupRig(t, 1, 1, func(r *groupRig) {
		r.produce(1, 1)
		o := groupOptions()
		o.ManualCommit = true
		g := r.member(r.c, o)
		tx, err := r.c.NewTxnProducer(r.ctx, "x", client.TxnOptions{})
		r.ok(err)
		commitOffsets := func() error { return tx.CommitOffsets(r.ctx, g) }
		abort := func() {
			r.ok(tx.Begin())
			r.ok(commitOffsets())
			r.ok(tx.Abort(r.ctx))
		}
		for _, abandon := range []func(){abort, g.Rewind, func() { r.ok(g.Close()) }} {
			r.wantPoll(g, 0)
			abandon()
			r.fails(tx.Transact(r.ctx, commitOffsets), client.ErrTxnMisuse)
		}
	})
}

func TestGroupRepeatsInterruptedReset(t *testing.T) {
	withGroupRig(t, 1, 2, func(r *groupRig) {
		r.ok(r.c.SetGroupOffsets(r.ctx, "g", client.GroupOffset{Topic: "t"}))
		r.ok(errorOf(r.producer.Produce(r.ctx, client.Record{Topic: "t", Pinned: true})))
		r.ok(errorOf(r.c.Trim(r.ctx, "t", 0, 1)))
		ctx, cancel := context.WithCancel(r.ctx)
		defer cancel()
		var resets []wire.Offset
		o := groupOptions()
		o.Consumer.Reset = client.ResetEnd
		o.OnReset = func(_ *client.FetchError, to wire.Offset) { resets = append(resets, to) }
		o.OnAssigned = func([]client.TopicPartition) {
			time.Sleep(time.Second) // the fetch fails meanwhile
			cancel()
		}
		g := r.member(r.c, o)
		r.fails(errorOf(g.Poll(ctx)), context.Canceled)
		r.wantPoll(g)
		r.equal("resets", resets, "[1]")
	})
}

func TestGroupReadsPartitionsAddedDuringRestart(t *testing.T) {
	for _, instance := range []string{"", "pod"} {
		withGroupRig(t, 1, 1, func(r *groupRig) {
			o := groupOptions()
			o.Range.From, o.Instance = client.End(), instance
			c, crash := r.newClient()
			r.wantPoll(r.member(c, o))
			crash()
			r.ok(r.c.AddPartitions(r.ctx, "t", 3, false))
			r.produce(20, 20)
			var seen numberLog
			o.Range.To = client.End()
			r.fails(r.consume(r.member(r.c, o), &seen), client.ErrEnd)
			r.equal("records", len(seen.all()), 20)
		})
	}
}

func TestIdleMemberLeavesDeposedCoordinator(t *testing.T) {
	withGroupRig(t, 3, 1, func(r *groupRig) {
		o := groupOptions()
		c, _ := r.newClient()
		go r.consume(r.member(c, o), new(numberLog))
		time.Sleep(2 * time.Second)
		before := r.describe()
		r.Isolate(int(before.Coordinator))
		var after wire.DescribeGroupResponse
		describe := func() bool {
			for n := 1; n <= 3; n++ {
				if n != int(before.Coordinator) && r.Call(n, &wire.DescribeGroupRequest{Group: "g"}, &after) == nil {
					return true
				}
			}
			return false
		}
		r.Await("a new coordinator", describe)
		time.Sleep(2 * o.SessionTimeout)
		r.Await("the group", describe)
		r.equal("state and generation", []any{after.State, after.Generation}, []any{wire.GroupStable, before.Generation})
		r.Kill(int(before.Coordinator))
	})
}
