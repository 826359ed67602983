package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/job/cut"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// Retention passes the rewind point between the scan and the rewind.
func TestLandingKeepsTheOffsetsOfAnExpiredLog(t *testing.T) {
	twoSites(t, 3, func(a, b *site) {
		a.must(a.write("orders", "a b c d"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.PauseMirror(b.ctx, "dr"))
		retain := func(age string) {
			set := []wire.Setting{{Key: "retention.age", Value: age}, {Key: "segment.age", Value: age}}
			b.must(b.AlterTopic(b.ctx, "orders", client.TopicChange{Set: set}))
		}
		state := func() (leader, inSync int) {
			p := b.Broker(1).Image().Topic("orders").States[0]
			return int(p.Leader), len(p.ISR)
		}
		leader, _ := state()
		late := 2 // this replica keeps its records
		if leader == late {
			late = 3
		}
		b.Stop(late)
		retain("1s")
		b.Await("the records expire", func() bool { return value(b.Offset(b.ctx, "orders", 0, client.Start()))(b).Offset == 4 })
		retain("1h")
		b.must(b.submit(land(b.Broker(1).Image(), "dr", "orders", 2, 0)))
		b.want("end", b.force("dr").Partitions[0].End, 2)
		b.must(b.write("orders", "own"))
		b.Restart(late)
		b.Await("all replicas agree", func() bool { _, inSync := state(); return inSync == 3 })
		b.Kill(leader)
		b.holds("orders", "3:own")
	})
}

// stallLanding begins a forced promotion that cannot finish, since the copy of one topic has lost records.
func stallLanding(a, b *site) {
	a.create("orders-stuck", 1)
	a.must(a.write("orders-stuck", "x"))
	value(a.schedule("once", time.Hour))(a)
	b.must(b.CreateMirror(b.ctx, a.spec("dr")))
	b.settle("dr")
	forceWithStuckTopic(a, b)
}

func forceWithStuckTopic(a, b *site) {
	a.Kill(1)
	stuck := b.Broker(1).Image().Topic("orders-stuck").ID
	b.must(b.submit(coord.MirrorTopic{ID: stuck, Rewind: []wire.Offset{0}, Link: coord.Op{Table: coord.DoubtTable, Delete: true}}))
	ctx, cancel := context.WithTimeout(b.ctx, 3*time.Second)
	defer cancel()
	_, err := b.PromoteMirror(ctx, "dr", true)
	b.fails(err, "deadline")
}

func TestAbandonedLandingLeavesDelaysWithOneCluster(t *testing.T) {
	f := func(name string, inStandby int, abandon func(b *site)) {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				stallLanding(a, b)
				abandon(b)
				value(b.Operator().Mirrors().PromoteWithoutCut(b.ctx, "dr"))(b)
				taken := b.pending()
				a.Restart()
				a.failBackFrom(b)
				a.want("pending after the promotion, and after the failback", []int{taken, a.pending()}, []int{inStandby, 1})
			})
		})
	}
	f("another topic is stuck", 1, func(*site) {})
	f("during the activation", 0, func(b *site) { b.must(b.submit(interruptActivation(b.Broker(1).Image(), "dr", "orders"))) })
}

// losePage has the standby lose one of two copied pages, as skipped damage in @delays would.
func losePage(a, b *site) {
	value(a.schedule("one", time.Hour))(a)
	value(a.schedule("two", time.Hour))(a)
	mirrorAndLosePage(a, b)
}

func mirrorAndLosePage(a, b *site) {
	b.must(b.CreateMirror(b.ctx, a.spec("dr")))
	b.settle("dr")
	dropCopiedPage(b)
}

func dropCopiedPage(b *site) {
	image := b.Broker(1).Image()
	id := wire.PartitionID{Topic: image.Topic("orders").ID}
	shard := wire.ShardOf(id.String(), len(image.TopicByID(coord.DelaysTopic).States))
	var resp wire.MirrorCutResponse
	var lists []delay.CopyList
	b.must(b.askPeer(changeCopies(image, "dr", delay.CopyChange{Shard: shard, List: []wire.TopicID{id.Topic}}), &resp))
	value(cut.Decode(resp.Body, nil, &lists))(b)
	page := delay.PageID{Target: id, Number: lists[0].Numbers[0]}
	b.must(b.callPeer(changeCopies(image, "dr", delay.CopyChange{Shard: shard, Drop: []delay.PageID{page}})))
}

func TestPlannedPromotionReplacesLostPages(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		losePage(a, b)
		b.promote("dr")
		b.want("pending, and the error", []any{a.pending(), b.pending(), b.status("dr").Cut.Error}, "[0 2 ]")
	})
}

func TestForcedPromotionReportsLostPages(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		losePage(a, b)
		a.Kill(1)
		time.Sleep(time.Second)
		b.fails(b.takeover("dr"), "1 of the delayed records of orders")
		c := b.force("dr").Cut
		b.fails(fmt.Errorf("%s", c.Error), "1 of orders")
		b.want("pending, and in the status", []any{b.pending(), c.Topics[0].Delays}, "[1 1]")
	})
}

// After a promotion without a cut, the old source keeps its delayed records while it is the standby.
func TestAbandonedLandingSparesTheStandbysOwnDelays(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		failBack := func(to, from *site, name string) {
			spec := from.spec(name)
			spec.Failback = true
			to.must(to.CreateMirror(to.ctx, spec))
			to.settle(name)
		}
		a.create("orders-stuck", 1)
		a.must(a.write("orders-stuck", "x"))
		value(a.schedule("moved", time.Hour))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("first")))
		b.promote("first")
		value(b.schedule("native", time.Hour))(b)
		failBack(a, b, "back")
		value(a.Operator().Mirrors().PromoteWithoutCut(a.ctx, "back"))(a)
		value(a.schedule("the source's", time.Hour))(a)
		failBack(b, a, "dr")
		own := value(b.ListDelays(b.ctx, "", 100))(b).Records
		forceWithStuckTopic(a, b)
		b.want("pending before and during the landing", []int{len(own), b.pending()}, "[2 3]")
		b.must(b.submit(interruptActivation(b.Broker(1).Image(), "dr", "orders")))
		value(b.Operator().Mirrors().PromoteWithoutCut(b.ctx, "dr"))(b)
		b.want("pending", value(b.ListDelays(b.ctx, "", 100))(b).Records, own)
	})
}
