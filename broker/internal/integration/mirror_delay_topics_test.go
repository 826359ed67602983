package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const later = "orders-later"

func delayed(text, delay string) client.Record {
	r := record(later, text)
	r.Headers = []wire.Header{{Key: []byte("delay"), Value: []byte(delay)}}
	return r
}

func keyedTimeout(key, text string) client.Record {
	r := delayed(text, "30s")
	r.Key = []byte(key)
	return r
}

func keyedTombstone(key string) client.Record {
	return client.Record{Topic: later, Pinned: true, Key: []byte(key)}
}

func (s *site) writeDelayed(records ...client.Record) {
	p := value(s.NewProducer(client.ProducerOptions{Codec: s.codec}))(s)
	defer p.Close()
	for _, r := range records {
		value(p.Produce(s.ctx, r))(s)
	}
}

func (s *site) beginDelayed(text, delay string) *client.TxnProducer {
	p := value(s.NewTxnProducer(s.ctx, text, client.TxnOptions{}))(s)
	s.t.Cleanup(func() { p.Close() })
	s.must(p.Begin())
	value(p.Produce(s.ctx, delayed(text, delay)))(s)
	return p
}

func (s *site) wantFinding(kind string, want bool) {
	s.t.Helper()
	s.want(kind, slices.ContainsFunc(value(s.Health(s.ctx))(s).Findings, func(f wire.Finding) bool { return f.Kind == kind }), want)
}

func TestDelayTopicWithTransactionsRetentionAndDeletion(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		blocked := func(want bool) { a.wantFinding("delay_topic_blocked", want) }
		a.create(later, 2, toOrders, wire.Setting{Key: "retention.age", Value: "1s"}, wire.Setting{Key: "segment.age", Value: "1s"})
		a.must(a.beginDelayed("aborted", "0").Abort(a.ctx))
		a.writeDelayed(delayed("slow", "10s"), delayed("bad", "soon"), delayed("fast", "1s"), delayed(strings.Repeat("x", 500<<10), "1d"))
		open := a.beginDelayed("committed", "0")
		time.Sleep(8 * time.Second)
		a.holds("orders", "0:fast")
		a.holds(later+".invalid", "0:bad")
		a.must(open.Commit(a.ctx))
		time.Sleep(5 * time.Second)
		a.holds("orders", "0:fast 1:committed 2:slow")
		a.holds(later, "")
		blocked(false)

		a.drop("orders")
		a.writeDelayed(delayed("kept", "0"), delayed("orphan", "100s"))
		time.Sleep(90 * time.Second)
		blocked(true)
		a.create("orders", 2)
		time.Sleep(5 * time.Second)
		blocked(false)
		a.drop(later)
		time.Sleep(10 * time.Second)
		a.holds("orders", "0:kept 1:orphan")
	})
}

func TestDelayTopicIsDrainedByAPromotion(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create(later, 2, toOrders)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		a.writeDelayed(delayed("before", "0"), delayed("pending", "30s"))
		b.settle("dr")
		open := a.beginDelayed("untaken", "30s")
		b.startPromotion(4 * time.Second)
		a.must(open.Commit(a.ctx))
		b.promote("dr")
		b.writeDelayed(delayed("after", "30s"))
		time.Sleep(35 * time.Second)
		a.holds("orders", "0:before")
		b.holds("orders", "0:before 2:pending 3:untaken 4:after") // 1 is the promotion
	})
}

func TestUndeliverableRecordsOutliveTheDefaults(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		defaults := []wire.Setting{{Key: "retention.age", Value: "1s"}, {Key: "segment.age", Value: "1s"}, {Key: "cleanup.policy", Value: "compact,delete"}}
		a.must(a.Operator().AlterTopicDefaults(a.ctx, client.TopicChange{Set: defaults}))
		a.create(later, 2, toOrders, wire.Setting{Key: "cleanup.policy", Value: "delete"})
		a.writeDelayed(delayed("one", "soon"), delayed("two", "soon"))
		time.Sleep(90 * time.Second)
		a.holds(later+".invalid", "0:one 1:two")
		a.wantFinding("delays_undeliverable", true)
	})
}

func TestUndeliverableRecordsKeepKafkaSettings(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		a.create(later, 2, toOrders, wire.Setting{Key: "kafka.flush.messages", Value: "1"},
			wire.Setting{Key: "kafka.max.message.bytes", Value: "4096"}, wire.Setting{Key: "segment.bytes", Value: "64KiB"})
		a.writeDelayed(delayed("bad", "soon"), delayed("good", "0"))
		time.Sleep(5 * time.Second)
		a.holds("orders", "0:good")
		settings := value(a.DescribeTopics(a.ctx, later+".invalid"))(a)[0].Settings
		a.want("flush=sync", slices.Contains(settings, wire.Setting{Key: "flush", Value: "sync"}), true)
	})
}

func TestBlockedDelayTopicShowsInAPromotion(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-due", 2)
		a.create(later, 2, wire.Setting{Key: "delay.target", Value: "orders-due"})
		a.drop("orders-due")
		a.writeDelayed(delayed("kept", "2m"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.startPromotion(40 * time.Second)
		b.wantFinding("mirror_stalled", true)
		a.must(a.write("orders", "unsealed"))

		a.create("orders-due", 2)
		b.promote("dr")
		time.Sleep(2 * time.Minute)
		b.holds("orders-due", "1:kept")
		b.wantFinding("mirror_stalled", false)
	})
}

func TestDelayTopicWithFewerPartitionsThanItsTarget(t *testing.T) {
	twoSites(t, 1, func(a, _ *site) {
		a.create(later, 2, toOrders)
		for _, topic := range []string{"orders", later} {
			a.must(a.AddPartitions(a.ctx, topic, 3, false))
			time.Sleep(5 * time.Second)
			a.wantFinding("delay_topic_partitions", topic == "orders")
		}
	})
}

func TestLeaderRackStaysAtItsSite(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-east", 1, wire.Setting{Key: "leader.rack", Value: "east"})
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.holds("orders-east", "")
		a.wantFinding("leader_rack", true)
		b.wantFinding("leader_rack", false)
	})
}

func TestPromotionDrainsDelayTopicsOutsideThePatterns(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		a.create(later, 2, toOrders)
		a.create("other", 1)
		a.create("other-later", 1, wire.Setting{Key: "delay.target", Value: "other"})
		spec := a.spec("dr")
		spec.Topics = []string{"orders"}
		b.must(b.CreateMirror(b.ctx, spec))
		b.settle("dr")
		open := a.beginDelayed("open", "1h")
		a.writeDelayed(delayed("behind", "1h"))
		b.startPromotion(4 * time.Second)
		b.must(b.ResumeMirror(b.ctx, "dr"))
		b.settle("dr")
		a.writeDelayed(delayed("resumed", "1h"))
		b.startPromotion(4 * time.Second)
		a.must(open.Commit(a.ctx))
		b.promote("dr")
		b.want("pending", []int{a.pending(), b.pending()}, "[0 3]")
		a.fails(a.write(later, "late"), "sealed")
		a.must(a.write("other-later", "unrelated"))

		a.failBackFrom(b)
		a.writeDelayed(delayed("home", "1h"))
		time.Sleep(3 * time.Second)
		a.want("pending after the failback", a.pending(), 4)
	})
}

func TestDryRunNamesDelayTopicsThatStay(t *testing.T) {
	for _, visible := range []bool{false, true} {
		securedSites(t, func(a, b *site) {
			allow := func(topic string, op wire.Op) {
				a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: topic, Op: op}))
			}
			a.create("later", int32(len(a.Broker(1).Image().Topic("orders").States)), toOrders)
			a.addUsers("password", "dr")
			allow("orders", wire.OpRead)
			allow("orders", wire.OpAlterConfigs)
			if visible {
				allow("later", wire.OpRead)
			}
			spec := a.spec("dr")
			spec.Access = wire.MirrorAccess{User: "dr", Password: "password"}
			b.must(b.CreateMirror(b.ctx, spec))
			b.settle("dr")
			b.fails(b.takeover("dr"), "until the failback")
			b.promote("dr")
		})
	}
}

func TestForcedPromotionKeepsCancellations(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		timeout, tombstone := keyedTimeout, keyedTombstone
		a.create(later, 2, toOrders)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		onePage := a.beginDelayed("kept", "20s")
		a.writeDelayed(timeout("1", "a hole"), timeout("2", "taken"))
		a.must(onePage.Commit(a.ctx))
		time.Sleep(time.Second)
		a.writeDelayed(tombstone("1"))
		a.beginDelayed("holds back the rest", "0")
		a.writeDelayed(timeout("3", "untaken"), tombstone("2"), tombstone("3"), timeout("2", "again"))
		time.Sleep(5 * time.Second)
		a.want("pending", a.pending(), 2)
		a.Kill(1)
		b.force("dr")
		b.Kill(1)
		b.Restart()
		time.Sleep(30 * time.Second)
		b.holds("orders", "1:kept 2:again") // after the promotion's marker
	})
}

func TestCutHasTheTombstonesOfAWaitingDelayTopic(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, block func(a *site)) {
		t.Run(name, func(t *testing.T) {
			securedSites(t, func(a, b *site) {
				a.addUsers("password", "shop")
				a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "shop", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpWrite}))
				a.create(later, 1, toOrders, wire.Setting{Key: "owner", Value: "shop"})
				a.writeDelayed(keyedTimeout("1", "paid"), keyedTimeout("2", "unpaid"))
				b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
				b.settle("dr")
				block(a)
				for range 10 { // more than a cut carries
					a.writeDelayed(delayed(strings.Repeat("x", 500<<10), "1d"))
				}
				a.writeDelayed(keyedTombstone("1"))
				time.Sleep(5 * time.Second)
				b.force("dr")
				b.want("pending", []int{a.pending(), b.pending()}, "[2 1]")
			})
		})
	}
	f("denied", func(a *site) {
		a.must(a.DeleteACLs(a.ctx, wire.ACL{Principal: "shop", Type: wire.ResourceTopic, Name: "orders", Op: wire.OpWrite}))
	})
	f("sealed", func(a *site) {
		a.must(a.submit(coord.AlterTopic{ID: a.Broker(1).Image().Topic("orders").ID, Set: []wire.Setting{{Key: coord.KeyMirrorRole, Value: "sealed"}}}))
	})
}

func TestPromotionAppliesTheTombstonesOfADelayTopicThatStays(t *testing.T) {
	testenv.Medium(t)
	for _, exports := range []bool{false, true} {
		securedSites(t, func(a, b *site) {
			a.create(later, 1, toOrders)
			a.addUsers("password", "dr")
			for _, op := range []wire.Op{wire.OpRead, wire.OpAlterConfigs} {
				a.must(a.CreateACLs(a.ctx, wire.ACL{Principal: "dr", Type: wire.ResourceTopic, Name: "orders", Op: op}))
			}
			a.writeDelayed(keyedTimeout("1", "paid"), keyedTimeout("2", "unpaid"))
			spec := a.spec("dr")
			spec.Access = wire.MirrorAccess{User: "dr", Password: "password"}
			b.must(b.CreateMirror(b.ctx, spec))
			b.settle("dr")
			if exports {
				dropCopiedPage(b)
			}
			a.beginDelayed("holds back the rest", "0")
			a.writeDelayed(keyedTombstone("1"))
			b.promote("dr")
			b.want("pending", []int{a.pending(), b.pending()}, "[0 1]")
		})
	}
}

func TestHealthNamesTheTombstonesThatStopCuts(t *testing.T) {
	testenv.Long(t)
	twoSites(t, 1, func(a, b *site) {
		setRole := func(role string) {
			a.must(a.submit(coord.AlterTopic{ID: a.Broker(1).Image().Topic("orders").ID, Set: []wire.Setting{{Key: coord.KeyMirrorRole, Value: role}}}))
		}
		a.create(later, 2, toOrders)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		setRole("sealed")
		for range 10 {
			a.writeDelayed(keyedTombstone(strings.Repeat("x", 500<<10)))
		}
		time.Sleep(40 * time.Second)
		for _, text := range []string{"mirror_cut", "over 4 MiB of tombstones", "unseal the target"} {
			b.fails(fmt.Errorf("%v", value(b.Health(b.ctx))(b).Findings), text)
		}
		a.wantFinding("delay_topic_blocked", true)
		setRole("none")
		time.Sleep(15 * time.Second)
		b.wantFinding("mirror_cut", false)
	})
}

func TestStandbyHasTheDelayTopics(t *testing.T) {
	for _, name := range []string{later, "unselected"} {
		securedSites(t, func(a, b *site) {
			rules := []wire.ACL{
				{Principal: "shop", Host: "*", Op: wire.OpWrite, Type: wire.ResourceTopic, Name: "orders"},
				{Principal: "shop", Host: "*", Op: wire.OpWrite, Type: wire.ResourceTopic, Name: name},
			}
			setTimeout := func(s *site, text string) error {
				shop := value(client.New(client.Options{Servers: s.addrs, Dialer: s.Net, Credentials: &wire.Credentials{User: "shop", Password: "password"}}))(s)
				defer shop.Close()
				p := value(shop.NewProducer(client.ProducerOptions{}))(s)
				defer p.Close()
				r := delayed(text, "1s")
				r.Topic = name
				_, err := p.Produce(s.ctx, r)
				time.Sleep(10 * time.Second)
				return err
			}
			a.addUsers("password", "shop")
			a.must(a.CreateACLs(a.ctx, rules...))
			a.create(name, 1, toOrders, wire.Setting{Key: "owner", Value: "shop"})
			a.create("other", 1)
			a.create("other-later", 1, wire.Setting{Key: "delay.target", Value: "other"})
			b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
			b.settle("dr")
			for _, topic := range []string{"orders", name} {
				a.must(a.AddPartitions(a.ctx, topic, 2, false))
			}
			a.must(a.AlterTopic(a.ctx, name, client.TopicChange{Set: settings("max.batch.bytes=64KiB")}))
			time.Sleep(time.Minute)
			twin := b.Broker(1).Image().Topic(name)
			b.want("partitions, owner and limit", []any{len(twin.States), twin.Config.Owner, twin.Config.MaxBatchBytes}, "[2 shop 65536]")
			b.want("the delay topic of another target", b.Broker(1).Image().Topic("other-later") != nil, false)
			b.wantRules(rules...)
			b.fails(setTimeout(b, "early"), "sealed")
			for _, f := range value(b.Health(b.ctx))(b).Findings {
				b.want("finding "+f.Cause, f.Kind, "configuration")
			}

			b.force("dr")
			b.must(setTimeout(b, "drill"))
			b.want("delivered in the drill", b.values("orders"), "drill")
			b.must(b.CreateMirror(b.ctx, a.accessSpec("dr")))
			b.settle("dr")
			b.fails(setTimeout(b, "late"), "sealed")

			b.promote("dr")
			b.must(setTimeout(b, "standby"))
			a.must(a.CreateMirror(a.ctx, b.accessSpec("back")))
			a.promote("back")
			a.must(setTimeout(a, "home"))
			a.want("delivered", a.values("orders"), "standby home")
		})
	}
}

func TestMirrorLeavesTheStandbysOwnDelayTopic(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create(later, 2, toOrders)
		b.create("own", 1)
		b.create(later, 1, wire.Setting{Key: "delay.target", Value: "own"})
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.writeDelayed(delayed("mine", "0"))
		time.Sleep(3 * time.Second)
		b.holds("own", "0:mine")
		b.want("partitions", len(b.Broker(1).Image().Topic(later).States), 1)
	})
}

func TestStandbysDelayTopicFollowsItsTarget(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-due", 2)
		a.create(later, 2, toOrders)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		a.set(later, "delay.target", "orders-due")
		b.settle("dr")
		b.promote("dr")
		b.writeDelayed(delayed("after", "1s"))
		time.Sleep(5 * time.Second)
		b.want("delivered", []string{b.values("orders"), b.values("orders-due")}, "[ after]")
	})
}

func TestFailbackKeepsTheProtectionsOfDelayTopics(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create(later, 2, toOrders)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.force("dr")
		a.set(later, "protected", "true")
		b.set(later, "audit", "on")
		spec := b.spec("back")
		spec.Failback = true
		a.must(a.CreateMirror(a.ctx, spec))
		time.Sleep(time.Minute)
		config := a.Broker(1).Image().Topic(later).Config
		a.want("protected and audited", []bool{config.Protected, config.Audit != 0}, "[true true]")
	})
}

func TestDelayTopicThatDoesNotFitRefusesAPromotion(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.create("orders-due", 2)
		a.create("unselected", 2, wire.Setting{Key: "delay.target", Value: "orders-due"})
		a.drop("orders-due")
		a.create("orders-due", 1)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(10 * time.Second)
		b.refusesPromotion("delay topic unselected")
		a.must(a.write("orders", "unsealed"))
	})
}
