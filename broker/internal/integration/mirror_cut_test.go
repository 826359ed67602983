package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// values returns the committed values of partition 0.
func (s *site) values(topic string) string {
	records, _ := s.read(topic)
	for i, r := range records {
		_, records[i], _ = strings.Cut(r, ":")
	}
	return strings.Join(records, " ")
}

func (s *site) force(name string) *wire.MirrorStatus {
	s.t.Helper()
	return value(s.PromoteMirror(s.ctx, name, true))(s)
}

// justAfterCut returns when the mirror has a new cut, and the next is some 300 ms away.
func (s *site) justAfterCut(name string) {
	for old := s.status(name).Cut.Time; s.status(name).Cut.Time == old; {
		time.Sleep(10 * time.Millisecond)
	}
}

func (s *site) takeover(name string) error {
	losses, warnings, err := s.Operator().Mirrors().CheckForcedPromotion(s.ctx, name)
	s.must(err)
	return fmt.Errorf("losses %q, warnings %q", losses, warnings)
}

func (s *site) failBackFrom(b *site) {
	spec := b.spec("back")
	spec.Failback = true
	s.must(s.CreateMirror(s.ctx, spec))
	s.promote("back")
}

func TestDelaysSurviveTheLossOfTheSource(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		p := value(a.NewProducer(client.ProducerOptions{}))(a)
		defer p.Close()
		var page []client.DelayedRecord // it is half delivered at the loss
		for i, text := range []string{"at-source", "at-standby", "at-home"} {
			page = append(page, client.DelayedRecord{Record: record("orders", text), After: time.Duration(10+20*i) * time.Second})
		}
		value(p.ScheduleAll(a.ctx, page))(a)
		var paid []wire.DelayID
		for range 3 {
			paid = append(paid, value(a.schedule("paid", 55*time.Second))(a))
		}
		b.settle("dr")
		a.must(a.CancelDelay(a.ctx, paid[0]))
		b.settle("dr")
		c := b.status("dr").Cut
		b.want("delays in the cut, and whether it is fresh", []any{c.Topics[0].Delays, c.AgeMillis < 1000}, "[4 true]")

		a.Kill(1)
		b.Kill(1)
		b.Restart()
		b.force("dr")
		b.must(b.CancelDelay(b.ctx, paid[1]))
		a.Restart()
		time.Sleep(20 * time.Second)
		b.want("in the standby", b.values("orders"), "at-source at-standby")

		a.failBackFrom(b)
		a.must(a.CancelDelay(a.ctx, paid[2]))
		time.Sleep(30 * time.Second)
		a.want("after the failback", a.values("orders"), "at-source at-standby at-home")
		a.want("pending", a.pending()+b.pending(), 0)
	})
}

// loseAfterCut loses the source when the copy has work from after its last cut.
func loseAfterCut(a, b *site) {
	b.must(b.CreateMirror(b.ctx, a.spec("dr")))
	a.must(a.begin("before").Commit(a.ctx))
	a.commit(1)
	value(a.schedule("timeout", 20*time.Second))(a)
	open := a.begin("across")
	b.settle("dr")
	b.justAfterCut("dr")
	a.must(a.write("orders", "safe"))
	a.must(open.Commit(a.ctx))
	time.Sleep(20 * time.Millisecond)
	a.must(a.write("orders", "behind"))
	a.commit(6)
	time.Sleep(20 * time.Millisecond)
	a.Kill(1)
	b.want("copied", b.values("orders"), "before across safe behind")
}

func TestForcedPromotionLandsOnTheCut(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		loseAfterCut(a, b)
		b.fails(b.takeover("dr"), "offsets 4 to 5 of orders/0")
		m := b.force("dr")
		b.want("end, and end of the quarantine", []wire.Offset{m.Partitions[0].End, m.Cut.Topics[0].CopyEnds[0]}, "[4 6]")
		b.want("group offset", b.committed(), 1)
		time.Sleep(20 * time.Second)
		b.want("promoted", b.values("orders"), "before safe timeout")
	})
}

func TestPromotionWithoutCut(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		loseAfterCut(a, b)
		m := value(b.Operator().Mirrors().PromoteWithoutCut(b.ctx, "dr"))(b)
		b.want("cut", m.Cut.Time, 0)
		time.Sleep(20 * time.Second)
		b.want("promoted", b.values("orders"), "before across safe behind")
	})
}

func TestForcedPromotionTakesALastCut(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		open := a.begin("last")
		b.settle("dr")
		b.justAfterCut("dr")
		a.must(open.Commit(a.ctx))
		time.Sleep(20 * time.Millisecond)
		b.force("dr")
		b.want("promoted", b.values("orders"), "last")
	})
}

func TestCompactionWaitsForTheCut(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		compact := []wire.Setting{{Key: "cleanup.policy", Value: "compact"}}
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: compact}))
		loseAfterCut(a, b)
		soon := []wire.Setting{{Key: "compaction.max.lag", Value: "1s"}}
		b.must(b.AlterTopic(b.ctx, "orders", client.TopicChange{Set: soon}))
		time.Sleep(30 * time.Second) // longer than a copy waits for its source to flush
		b.force("dr")
		values := strings.Fields(b.values("orders"))
		b.want("the key's value is the last one kept", slices.Contains(values, "safe") && !slices.Contains(values, "behind"), true)
	})
}

// The source is lost at every stage of a planned promotion.
func TestInterruptedSwitchDeliversOnce(t *testing.T) {
	testenv.Long(t)
	for wait := time.Duration(0); wait < 2*time.Second; wait += 150 * time.Millisecond {
		twoSites(t, 1, func(a, b *site) {
			b.must(b.CreateMirror(b.ctx, a.spec("dr")))
			value(a.schedule("once", time.Hour))(a)
			time.Sleep(2 * time.Second)
			go b.PromoteMirror(b.ctx, "dr", false)
			time.Sleep(wait)
			a.Kill(1)
			b.force("dr")
			b.want("pending in the standby", b.pending(), 1)
			a.Restart()
			a.failBackFrom(b)
			a.want("pending after the failback", []int{a.pending(), b.pending()}, "[1 0]")
		})
	}
}

// An open transaction keeps the coordinator from taking the committed records behind it.
func TestCutHasUntakenRecordsOfDelayTopics(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("later", 2, wire.Setting{Key: "delay.target", Value: "orders"})
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		write := func(text string) *client.TxnProducer {
			p := value(a.NewTxnProducer(a.ctx, text, client.TxnOptions{Timeout: 20 * time.Second}))(a)
			t.Cleanup(func() { p.Close() })
			r := record("later", text)
			r.Headers = []wire.Header{{Key: []byte("delay"), Value: []byte("1s")}}
			a.must(p.Begin())
			value(p.Produce(a.ctx, r))(a)
			return p
		}
		write("open")
		a.must(write("aborted").Abort(a.ctx))
		a.must(write("committed").Commit(a.ctx))
		b.settle("dr")
		a.Kill(1)
		b.force("dr")
		a.Restart()
		a.failBackFrom(b)
		time.Sleep(30 * time.Second)
		a.want("delivered", a.values("orders"), "committed")
	})
}

func TestCutHeedsTheRightsOfTheMirror(t *testing.T) {
	securedSites(t, func(a, b *site) {
		allow := func(kind wire.ResourceType, name string, op wire.Op) {
			a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: kind, Name: name, Op: op}))
		}
		a.addUsers("password", "dr")
		allow(wire.ResourceTopic, "orders", wire.OpRead)
		a.must(a.write("orders", "one"))
		a.commit(1)
		value(a.schedule("embargoed", time.Hour))(a)
		spec := a.spec("dr")
		spec.Access = wire.MirrorAccess{User: "dr", Password: "password"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		b.want("delays", b.status("dr").Cut.Topics[0].Delays, -1)
		b.want("groups", len(value(b.ListGroups(b.ctx))(b)), 0)
		b.fails(b.takeover("dr"), "needs alter-configs")
		b.fails(fmt.Errorf("%v", value(b.Health(b.ctx))(b).Findings), "mirror_cut")

		allow(wire.ResourceTopic, "orders", wire.OpAlterConfigs)
		allow(wire.ResourceGroup, "billing", wire.OpDescribe)
		b.settle("dr")
		b.want("delays and offset", []any{b.status("dr").Cut.Topics[0].Delays, b.committed()}, "[1 1]")
	})
}

func TestDeniedDelaysStayDeniedInTheStandby(t *testing.T) {
	securedSites(t, func(a, b *site) {
		writes := wire.ACL{Principal: "shop", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpWrite}
		a.addUsers("password", "shop")
		a.must(a.CreateACLs(a.ctx, writes))
		shop := *a
		login := &wire.Credentials{User: "shop", Password: "password"}
		shop.Client = value(client.New(client.Options{Servers: a.addrs, Dialer: a.Net, Credentials: login}))(a)
		defer shop.Close()
		value(shop.schedule("revoked", 5*time.Second))(a)
		a.must(a.DeleteACLs(a.ctx, writes))
		b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
		b.settle("dr")
		b.force("dr")
		time.Sleep(3 * time.Second)
		b.want("delivered without the right", b.values("orders"), "")
		b.must(b.CreateACLs(b.ctx, writes))
		time.Sleep(3 * time.Second)
		b.want("delivered with it", b.values("orders"), "revoked")
	})
}

// The old source commits a transaction that the promotion has aborted, and compacts up to the fork.
func TestFailbackUndoesACompactedCommit(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		set := func(key, value string) {
			a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: []wire.Setting{{Key: key, Value: value}}}))
		}
		set("cleanup.policy", "compact")
		set("compaction.dirty.ratio", "0.01")
		set("compaction.max.lag", "1s") // ends the segment before the marker
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		a.must(a.write("orders", "kept"))
		open := a.begin("aborted")
		b.settle("dr")
		b.force("dr")
		set("compaction.max.lag", "1h")
		a.must(open.Commit(a.ctx))
		time.Sleep(5 * time.Second)
		a.want("in the old source", a.values("orders"), "aborted")
		a.failBackFrom(b)
		a.want("after the failback", a.values("orders"), "kept")
	})
}

func TestDryRunOutlastsTheOpeningOfACopy(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		b.Disk(1).BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpMkdir && strings.Contains(op.Name, "orders/partition") {
				time.Sleep(200 * time.Millisecond)
			}
			return nil
		})
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		for range 20 {
			b.want("blockers", value(b.Operator().Mirrors().CheckPromotion(b.ctx, "dr", nil))(b), "[]")
			time.Sleep(30 * time.Millisecond)
		}
	})
}
