package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

// copyUnflushed has b copy "kept stranded stranded", which a need not have flushed yet.
func copyUnflushed(a, b *site) {
	a.set("orders", "flush", "async")
	a.set("orders", "flush.interval", "1h")
	a.must(a.write("orders", "kept stranded stranded"))
	a.commit(3)
	b.must(b.CreateMirror(b.ctx, a.spec("dr")))
	b.settle("dr")
}

// loseUnflushed imitates a power cut that leaves nothing of orders/0 but its first batch.
func (s *site) loseUnflushed() { s.keepBatches(1) }

// keepBatches cuts the power and shortens orders/0, whose first n batches must have one size.
func (s *site) keepBatches(n int) {
	s.CutPower(1)
	s.must(s.Disk(1).Remove("data/recovery-points"))
	f := value(s.Disk(1).Open("data/topics/orders/partition-0000/00000000000000000000.log", vfs.Create))(s)
	defer f.Close()
	header := make(wire.Batch, wire.HeaderSize)
	value(f.ReadAt(header, 0))(s)
	s.must(f.Truncate(int64(n * header.Len())))
}

func (s *site) wantStranded(n int) {
	s.t.Helper()
	offsets := map[wire.Offset]bool{}
	s.quarantined(s.Disk(1), "data/quarantine", offsets)
	s.want("records in quarantine", len(offsets), n)
}

func (s *site) endDrill(source *site, name string) error {
	spec := source.spec(name)
	spec.Failback = true
	return s.CreateMirror(s.ctx, spec)
}

func TestFailbackAfterPowerCut(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		value(a.schedule("late", 30*time.Second))(a)
		copyUnflushed(a, b)
		a.loseUnflushed()
		b.force("dr")
		a.Restart()
		time.Sleep(30 * time.Second)
		a.holds("orders", "0:kept 1:late")
		a.failBackFrom(b)
		a.holds("orders", "0:kept 1:stranded 2:stranded 4:late")
		a.want("group offset", a.committed(), 3)
	})
}

func TestMirrorFollowsPowerCut(t *testing.T) {
	testenv.Medium(t)
	for _, words := range []string{"", "one", "one two three"} {
		twoSites(t, 1, func(a, b *site) {
			value(a.schedule("late", time.Hour))(a)
			copyUnflushed(a, b)
			a.loseUnflushed()
			a.Restart()
			a.must(a.write("orders", words))
			time.Sleep(15 * time.Second)
			b.fails(errors.New(b.status("dr").Problem()), "offsets 1 to 2 were moved to quarantine")
			b.want("records", fmt.Sprint(b.read("orders")), fmt.Sprint(a.read("orders")))
			b.want("group offset", b.committed(), 1)
			b.wantStranded(2)
			b.promote("dr")
			b.want("delayed records", b.pending(), 1)
		})
	}
}

// The source is lost for good before the next cut, so the promotion uses one from before the power cut.
func TestForcedPromotionRightAfterRewind(t *testing.T) {
	testenv.Medium(t)
	for _, restart := range []bool{false, true} {
		twoSites(t, 1, func(a, b *site) {
			value(a.schedule("late", time.Hour))(a)
			copyUnflushed(a, b)
			a.loseUnflushed()
			a.Restart()
			for b.Broker(1).Image().TableVersion(coord.LostTailTable) == 0 {
				b.must(b.ctx.Err())
				time.Sleep(time.Millisecond)
			}
			a.Kill(1)
			if restart {
				b.Kill(1)
				b.Restart()
			}
			b.force("dr")
			b.holds("orders", "0:kept")
			b.want("group offset and delayed records", []any{b.committed(), b.pending()}, "[1 1]")
		})
	}
}

func TestLargerLossNeedsRewind(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "flush", "async")
		a.must(a.write("orders", "kept stranded"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(time.Minute) // the source has long flushed them
		a.loseUnflushed()
		a.Restart()
		a.must(a.write("orders", "other"))
		for range 2 {
			time.Sleep(10 * time.Second)
			b.fails(errors.New(b.status("dr").Error), "`teralog mirror resume dr --rewind`")
			b.holds("orders", "0:kept 1:stranded")
			b.must(b.ResumeMirror(b.ctx, "dr"))
		}
		time.Sleep(10 * time.Second)
		b.must(b.Operator().Mirrors().Rewind(b.ctx, "dr"))
		b.promote("dr")
		b.holds("orders", "0:kept 1:other")
		b.wantStranded(1)
	})
}

// The rewind empties the copy, and the source is lost while it is copied again.
func TestForcedPromotionWhileATieredCopyRefills(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		const shared = 200
		a.codec = wire.None
		value(a.schedule("late", time.Hour))(a)
		a.must(a.write("orders", strings.Repeat("x ", shared+10)))
		a.set("orders", "max.batch.bytes", "4KiB")
		a.set("orders", "segment.bytes", "4KiB")
		spec := a.spec("dr")
		spec.Codec, spec.Rate = wire.None, 8<<10
		b.must(b.CreateMirror(b.ctx, spec))
		time.Sleep(time.Minute)
		b.tier()
		b.awaitUpload(shared + 1)
		a.keepBatches(shared)
		a.Restart()
		time.Sleep(10 * time.Second)
		b.must(b.Operator().Mirrors().Rewind(b.ctx, "dr"))
		b.awaitUpload(3)
		a.Kill(1)
		b.fails(b.takeover("dr"), "to 199 of orders/0, which have not been copied again yet")
		b.force("dr")
		if n := len(strings.Fields(b.values("orders"))); n < 3 || n >= shared {
			t.Errorf("got %d records, want some of the %d", n, shared)
		}
		b.want("delayed records", b.pending(), 1)
	})
}

func TestRepeatedDrills(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-state", 1, wire.Setting{Key: "cleanup.policy", Value: "compact"})
		a.must(a.write("orders", "first"))
		a.commit(1)
		value(a.schedule("late", 3*time.Minute))(a)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		state := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer state.Close()
		name := "dr"
		for i, next := range []string{"dr", "dr", "other"} {
			spanning := a.begin(fmt.Sprint("spanning", i))
			b.settle(name)
			b.force(name)
			b.want("delayed records in the drill", b.pending(), 1)
			b.must(b.write("orders", "stranded"))
			b.must(b.write("orders-state", "drill"))
			b.commit(4)
			value(b.schedule("drill", time.Minute))(b)
			open := b.begin("open")
			a.must(spanning.Commit(a.ctx))
			value(state.Produce(a.ctx, client.Record{Topic: "orders-state", Key: []byte{byte(i)}, Value: []byte("real")}))(a)

			b.fails(b.CreateMirror(b.ctx, a.spec("plain")), "if that was a drill")
			name = next
			b.must(b.endDrill(a, name))
			b.settle(name)
			b.want("the drill's transaction commits", open.Commit(b.ctx) == nil, false)
			for _, topic := range []string{"orders", "orders-state"} {
				b.want(topic, fmt.Sprint(b.read(topic)), fmt.Sprint(a.read(topic)))
			}
			b.want("group offset and delayed records", []any{b.committed(), b.pending(), a.pending()}, "[1 0 1]")
			b.wantStranded(i + 1)
			a.want("mirrors that hold tombstones", len(value(a.ListMirrors(a.ctx))(a)), 1)
		}
		a.Kill(1)
		b.force(name)
		time.Sleep(3 * time.Minute)
		b.want("records", b.values("orders"), "first spanning0 spanning1 spanning2 late")
	})
}

// The drill aborts and uploads a transaction that the source commits.
func TestDrillOfTieredTopic(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.tier()
		earlier := a.begin("earlier")
		spanning := a.begin("spanning")
		a.must(earlier.Commit(a.ctx))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		a.must(spanning.Commit(a.ctx))
		a.must(a.write("orders", "x x x x x x"))
		b.codec = wire.None
		b.must(b.write("orders", strings.Repeat("stranded ", 6)))
		b.awaitUpload(6)
		b.must(b.endDrill(a, "dr"))
		b.settle("dr")
		b.awaitUpload(4)
		b.want("records", b.values("orders"), "earlier spanning x x x x x x")
	})
}

func TestDrillAfterFailback(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		b.must(b.write("orders", "real"))
		a.must(a.endDrill(b, "back"))
		a.settle("back")
		b.fails(b.endDrill(a, "dr"), "not those of a drill")
		a.promote("back")
		b.must(b.endDrill(a, "dr"))
		a.must(a.write("orders", "stranded"))
		b.settle("dr")
		b.force("dr")
		b.must(b.endDrill(a, "dr"))
		b.settle("dr")
		b.wantStranded(0)
		b.promote("dr")
		b.fails(b.endDrill(a, "dr"), "not promoted by force")
	})
}

func TestDrillWithAddedPartitions(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		b.must(b.AddPartitions(b.ctx, "orders", 3, false))
		b.fails(b.endDrill(a, "dr"), "3 partitions in this cluster and 2 in the source")
		a.must(a.write("orders", "before"))
		a.must(a.AddPartitions(a.ctx, "orders", 4, false))
		a.must(a.write("orders", "after"))
		b.must(b.endDrill(a, "dr"))
		b.settle("dr")
		b.want("records after the growth", b.afterGrowth("orders"), "[after]")
	})
}

func TestDrillDoesNotEndInASourceThatLostItsHistory(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "flush", "async")
		a.must(a.write("orders", "kept stranded"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(time.Minute)
		a.loseUnflushed()
		b.force("dr")
		a.Restart()
		a.must(a.write("orders", "other"))
		b.fails(b.endDrill(a, "dr"), "from before the promotion")
		a.failBackFrom(b)
		a.want("records", a.values("orders"), "kept stranded")
	})
}

func TestDrillWithAQueuesFirstDeadLetter(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.write("orders", "good"))
		value(workOff(a.ctx, a.Client, "orders", -1))(a)
		a.must(a.write("orders", "bad later"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		value(workOff(b.ctx, b.Client, "orders", 1))(b)
		b.must(b.endDrill(a, "dr"))
		b.settle("dr")
		b.promote("dr")
		b.want("accepted", value(workOff(b.ctx, b.Client, "orders", -1))(b), "[1 2]")
	})
}

func TestRewindKeepsACompactedCopy(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "cleanup.policy", "compact")
		a.set("orders", "compaction.lag", "1h")
		copyUnflushed(a, b)
		b.compactEagerly()
		time.Sleep(time.Minute)
		b.Disk(1).BeforeOp(func(op vfs.Op) error { // so that nothing is copied again before the source is lost
			if strings.Contains(op.Name, "quarantine") {
				time.Sleep(10 * time.Millisecond)
			}
			return nil
		})
		a.loseUnflushed()
		a.Restart()
		for b.Broker(1).Image().TableVersion(coord.LostTailTable) == 0 {
			b.must(b.ctx.Err())
			time.Sleep(time.Millisecond)
		}
		a.Kill(1)
		b.force("dr")
		b.holds("orders", "0:kept")
	})
}

func (s *site) compactEagerly() {
	s.set("orders", "compaction.lag", "0")
	s.set("orders", "compaction.max.lag", "1s")
}

func TestCopyOfAnIdleSourceIsCompactedOnceThatHasFlushed(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.set("orders", "cleanup.policy", "compact")
		a.set("orders", "compaction.lag", "1h")
		a.set("orders", "flush", "async")
		a.set("orders", "flush.interval", "2m")
		a.must(a.write("orders", "old new"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.compactEagerly()
		time.Sleep(time.Minute)
		b.holds("orders", "0:old 1:new")
		time.Sleep(3 * time.Minute)
		b.holds("orders", "1:new")
	})
}

// Each case lets the copy compact in favour of records that the source then loses.
func TestMirrorDoesNotEmptyACopyByItself(t *testing.T) {
	testenv.Medium(t)
	for name, change := range map[string]func(a, b *site){
		"the copy has a shorter flush interval": func(a, b *site) {},
		"the copy had a shorter flush interval": func(a, b *site) { b.set("orders", "flush.interval", "1h") },
		"the copy is no longer compacted":       func(a, b *site) { b.set("orders", "cleanup.policy", "delete") },
		"its broker has restarted": func(a, b *site) {
			b.set("orders", "flush.interval", "1h")
			b.Kill(1)
			b.Restart()
			b.settle("dr")
		},
	} {
		t.Run(name, func(t *testing.T) {
			twoSites(t, 1, func(a, b *site) {
				a.set("orders", "cleanup.policy", "compact")
				a.set("orders", "compaction.lag", "1h")
				a.set("orders", "flush", "async")
				a.set("orders", "flush.interval", "1h")
				p := value(a.NewProducer(client.ProducerOptions{}))(a)
				defer p.Close()
				value(p.Produce(a.ctx, client.Record{Topic: "orders", Pinned: true, Key: []byte("other"), Value: []byte("kept")}))(a)
				a.must(a.write("orders", "old new"))
				b.must(b.CreateMirror(b.ctx, a.spec("dr")))
				b.settle("dr")
				b.set("orders", "flush.interval", "1s")
				b.compactEagerly()
				time.Sleep(time.Minute)
				b.holds("orders", "0:kept 2:new")
				change(a, b)
				a.loseUnflushed()
				a.Restart()
				time.Sleep(15 * time.Second)
				b.fails(errors.New(b.status("dr").Error), "`teralog mirror resume dr --rewind`")
				b.holds("orders", "0:kept 2:new")
				b.must(b.Operator().Mirrors().Rewind(b.ctx, "dr"))
				b.promote("dr")
				b.holds("orders", "0:kept")
			})
		})
	}
}

// The leader of the copy is down while its followers compact, so only they can object to the rewind.
func TestMirrorDoesNotEmptyAFollowerByItself(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1), newSite(t, network, store, "b", 3)
		a.create("orders", 1)
		a.set("orders", "cleanup.policy", "compact")
		a.set("orders", "compaction.lag", "1h")
		a.set("orders", "flush", "async")
		a.set("orders", "flush.interval", "1h")
		a.must(a.write("orders", "old new"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		state := func() *coord.Partition { return b.Broker(1).Image().AnyTopic("orders").States[0] }
		leader := state().Leader
		b.Stop(int(leader))
		b.set("orders", "flush.interval", "1s")
		b.compactEagerly()
		time.Sleep(time.Minute)
		b.holds("orders", "1:new")
		b.set("orders", "cleanup.policy", "delete")
		b.Restart()
		b.Await("the return of the leader", func() bool { return state().Leader == leader && len(state().ISR) == 3 })
		b.settle("dr")
		b.holds("orders", "0:old 1:new")
		a.loseUnflushed()
		a.Restart()
		time.Sleep(15 * time.Second)
		b.fails(errors.New(b.status("dr").Error), "`teralog mirror resume dr --rewind`")
		b.holds("orders", "0:old 1:new")
	})
}
