package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

func foundedAtLevel6(_ *broker.Config, env *broker.Env) { env.Level = feature.MinLevel }

func settingsFrom(pairs ...string) (all []wire.Setting) {
	for _, pair := range pairs {
		key, value, _ := strings.Cut(pair, "=")
		all = append(all, wire.Setting{Key: key, Value: value})
	}
	return all
}

// createPlain leaves the number of replicas to the cluster.
func (r clusterRig) createPlain(name string, settings ...string) wire.TopicID {
	r.t.Helper()
	id, err := r.client.CreateTopic(r.t.Context(), client.TopicSpec{Name: name, Settings: settingsFrom(settings...)})
	r.ok(err)
	return id
}

func (r clusterRig) produceAt(topic string, at time.Time) error {
	p, err := r.client.NewProducer(client.ProducerOptions{})
	r.ok(err)
	defer p.Close()
	_, err = p.Produce(r.t.Context(), client.Record{Topic: topic, Key: []byte("k"), Time: at})
	return err
}

// chosenOf lists the settings that users have given a topic, apart from its role in a mirror.
func chosenOf(t *coord.Topic) string {
	return fmt.Sprint(slices.DeleteFunc(slices.Clone(t.Overrides()), func(s wire.Setting) bool { return s.Key == coord.KeyMirrorRole }))
}

func TestDefaultTopicSurvivesAPowerCut(t *testing.T) {
	for _, size := range []int{1, 3} {
		withCluster(t, size, func(r clusterRig) {
			r.createPlain("t")
			r.write("t", 0, 50)
			for n := 1; n <= size; n++ {
				r.CutPower(n)
			}
			r.Restart()
			r.expect("t", 50)
		})
	}
}

func TestUpgradeChangesOnlyUnsetSettings(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.createPlain("plain")
		r.createPlain("chosen", "flush=async", "retention.age=7d", "segment.age=7d", "time.max.ahead=none")
		want := func(topic, values string) {
			t.Helper()
			r.Await(topic+" has "+values, func() bool {
				return !slices.ContainsFunc([]int{1, 2, 3}, func(n int) bool {
					c := r.Broker(n).Image().Topic(topic).Config
					return fmt.Sprint(c.Flush == coord.FlushSync, c.RetentionWaits, c.SegmentAge, c.MaxTimeAhead) != values
				})
			})
		}
		const before, after = "false false 168h0m0s 0s", "true true 42h0m0s 1h0m0s"
		r.write("plain", 0, 10)
		want("plain", before)
		r.ok(r.client.UpgradeCluster(r.t.Context(), false))
		want("plain", after)
		want("chosen", before)

		r.write("plain", 10, 20)
		for n := 1; n <= 3; n++ {
			r.CutPower(n)
		}
		r.Restart()
		r.expect("plain", 20)
		want("plain", after)
		want("chosen", before)
	}, foundedAtLevel6)
}

func TestTrickleOfWritesExpiresOnTime(t *testing.T) {
	withCluster(t, 1, func(r clusterRig) {
		id := wire.PartitionID{Topic: r.createPlain("t", "retention.age=4s")}
		for n := range 20 {
			r.write("t", n, n+1)
			time.Sleep(time.Second)
		}
		if v := r.Broker(1).Set().Replica(id).View(); v.End-v.Log.Start() > 8 {
			t.Errorf("the log still has the records from %d to %d", v.Log.Start(), v.End)
		}
	}, new(wrongClock).option)
}

func TestTopicsGainReplicasUnlessChosen(t *testing.T) {
	withCluster(t, 2, func(r clusterRig) {
		r.createPlain("older")
		r.ok(r.client.UpgradeCluster(r.t.Context(), false))
		r.createPlain("plain")
		r.create("chosen", 1, 2)
		r.createPlain("altered")
		r.ok(r.client.AlterTopic(r.t.Context(), "altered", client.TopicChange{Replication: 2}))
		r.place(1, r.createPlain("moved"), 1)
		r.write("plain", 0, 10)

		r.Join()
		r.awaitISR(1, "plain", 3)
		time.Sleep(time.Minute)
		for name, want := range map[string]int{"plain": 3, "older": 2, "chosen": 2, "altered": 2, "moved": 1} {
			if got := len(r.state(1, name).Replicas); got != want {
				t.Errorf("%s has %d replicas, want %d", name, got, want)
			}
		}
		if got := r.anyTopic("plain").Config.MinISR; got != 2 {
			t.Errorf("min.insync.replicas is %d", got)
		}
		r.expect("plain", 10)
	}, foundedAtLevel6)
}

func TestRestoreKeepsWhatUsersChose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := vfs.NewMemFS(1)
		old := newBackupRig(t, 1, store)
		old.ok(old.c.Operator().AlterTopicDefaults(t.Context(), client.TopicChange{Set: settingsFrom("retention.age=90d")}))
		for name, replicas := range map[string]int16{"plain": 0, "single": 1} {
			_, err := old.c.CreateTopic(t.Context(), client.TopicSpec{Name: name, Replication: replicas})
			old.ok(err)
		}
		id := old.backUp().ID
		old.Stop(1)

		fresh := newBackupRig(t, 3, store)
		fresh.wait(fresh.restoreAll(id))
		for name, want := range map[string]int{"plain": 3, "single": 1} {
			topic := fresh.Broker(1).Image().Topic(name)
			if topic.Replication() != want || topic.Config.RetentionAge != 90*24*time.Hour || chosenOf(topic) != "[]" {
				t.Errorf("%s has %d replicas, want %d, and the settings %v", name, topic.Replication(), want, topic.Settings)
			}
		}
	})
}

func TestCopiesHaveOnlyChosenSettings(t *testing.T) {
	levels := []coord.Level{feature.MinLevel, coord.MaxLevel}
	for _, source := range levels {
		for _, standby := range levels {
			t.Run(fmt.Sprint(source, " to ", standby), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
					a := newSite(t, network, store, "a", 1, func(_ *broker.Config, env *broker.Env) { env.Level = source })
					b := newSite(t, network, store, "b", 1, func(_ *broker.Config, env *broker.Env) { env.Level = standby })
					copied := func() *coord.Topic {
						time.Sleep(time.Minute)
						return b.Broker(1).Image().Topic("orders")
					}
					a.create("orders", 1, settingsFrom("retention.age=1h")...)
					b.must(b.CreateMirror(b.ctx, a.spec("dr")))
					b.want("retention", copied().Config.RetentionAge, time.Hour)

					a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Unset: []string{"retention.age"}}))
					b.want("retention", copied().Config.RetentionAge, 7*24*time.Hour)
					b.must(b.UpgradeCluster(b.ctx, false))
					b.want("settings", chosenOf(copied()), "[]")

					value(b.PromoteMirror(b.ctx, "dr", false))(b)
					promoted := copied()
					b.want("role", promoted.Config.Mirror, coord.MirrorNone)
					b.want("settings", chosenOf(promoted), "[]")
					b.want("flush", promoted.Config.Flush, coord.FlushSync)
				})
			})
		}
	}
}

func TestCopiesFollowSettingsThatEqualTheDefault(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: settingsFrom("flush=async")}))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		time.Sleep(time.Minute)
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: settingsFrom("retention.age=7d")}))
		time.Sleep(time.Minute)
		b.want("settings", chosenOf(b.Broker(1).Image().Topic("orders")), "[{flush async} {retention.age 7d}]")
	})
}

func TestCompactedTopicWithRecordsKeepsItsPartitions(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.createPlain("t", "cleanup.policy=compact")
		r.ok(r.client.AddPartitions(r.t.Context(), "t", 2, false)) // it is still empty
		r.write("t", 0, 1)
		for _, dryRun := range []bool{true, false} {
			r.wantError(r.client.AddPartitions(r.t.Context(), "t", 3, dryRun), coord.KeyRepartition+"=allow")
		}
		kafka := dialKafka(r.t, r.Cluster, 1)
		grow := &protocol.CreatePartitionsRequest{Topics: []protocol.TopicGrowth{{Name: "t", Total: 3}}}
		kafka.expect(call[protocol.CreatePartitionsResponse](kafka, protocol.CreatePartitions, grow).Topics[0].Code, protocol.InvalidRequest)
		kafka.expect(len(r.anyTopic("t").States), 2)

		r.ok(r.client.Operator().AlterTopicDefaults(r.t.Context(), client.TopicChange{Set: settingsFrom(coord.KeyRepartition + "=allow")}))
		r.ok(r.client.AddPartitions(r.t.Context(), "t", 3, false))
	}, withKafka)
}

func TestRecordsFromBeforeAGrowthPreventCompaction(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		ctx := r.t.Context()
		compact := func(topic string, dryRun bool, more ...string) error {
			return r.client.AlterTopic(ctx, topic, client.TopicChange{Set: settingsFrom(append(more, "cleanup.policy=compact")...), ValidateOnly: dryRun})
		}
		for _, name := range []string{"empty", "trimmed", "allowed"} {
			r.createPlain(name)
			if name != "empty" {
				r.write(name, 0, 1)
			}
			r.ok(r.client.AddPartitions(ctx, name, 3, false))
			r.write(name, 1, 2)
		}
		r.ok(compact("empty", false))
		for _, dryRun := range []bool{true, false} {
			r.wantError(compact("trimmed", dryRun), "records from before it gained partitions")
		}
		r.ok(r.client.AlterTopic(ctx, "trimmed", client.TopicChange{Set: settingsFrom("retention.age=30d")}))
		_, err := r.client.Trim(ctx, "trimmed", 0, 1)
		r.ok(err)
		r.ok(compact("trimmed", false))
		r.ok(compact("allowed", false, coord.KeyRepartition+"=allow"))
	})
}

func TestCopyOfACompactedTopicGrowsWithItsSource(t *testing.T) {
	twoSites(t, 1, func(a, b *site) {
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: settingsFrom("cleanup.policy=compact", coord.KeyRepartition+"=allow")}))
		a.must(a.write("orders", "x y"))
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		b.settle("dr")
		b.must(b.AlterTopic(b.ctx, "orders", client.TopicChange{Set: settingsFrom(coord.KeyRepartition + "=refuse")}))
		a.must(a.AddPartitions(a.ctx, "orders", 9, false))
		b.Await("the copy has grown", func() bool { return len(b.Broker(1).Image().Topic("orders").States) == 9 })
	})
}

func TestRecordsFromTheFutureAreRefused(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		micros := time.UnixMilli(time.Now().UnixMicro())
		for _, validate := range []string{"records", "header"} {
			r.createPlain(validate, "validate="+validate)
			r.ok(r.produceAt(validate, time.Now().Add(59*time.Minute)))
			r.wantError(r.produceAt(validate, time.Now().Add(61*time.Minute)), "time.max.ahead")
			r.wantError(r.produceAt(validate, micros), "time.max.ahead")
		}
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		defer p.Close()
		_, err = p.ScheduleAll(r.t.Context(), []client.DelayedRecord{{Record: client.Record{Topic: "header", Time: micros}, After: time.Second}})
		r.wantError(err, "time.max.ahead")

		r.createPlain("unlimited", "time.max.ahead=none")
		r.ok(r.produceAt("unlimited", micros))
		for _, name := range []string{wire.RetryTopic("g", "header"), wire.DeadLetterTopic("g")} {
			r.createPlain(name)
			r.ok(r.produceAt(name, micros))
		}

		id := r.createPlain("t")
		builder := wire.NewBuilder(wire.BuilderOptions{Topic: id})
		builder.Add(micros.UnixMilli(), nil, nil, nil)
		buf, _ := builder.Build()
		kafka := dialKafka(r.t, r.Cluster, int(r.state(1, "t").Leader))
		kafka.sendBatch(-1, append(wire.Batch(buf.B).AppendKafkaHeader(nil), buf.B[wire.HeaderSize:]...))
		kafka.expect(receive[protocol.ProduceResponse](kafka, newest(protocol.Produce)).Topics[0].Partitions[0].Code, protocol.InvalidTimestamp)
	}, withKafka)
}

func TestOneSlowClockRefusesNoRecord(t *testing.T) {
	testenv.Medium(t)
	for size := 1; size <= 3; size++ {
		for _, fromStart := range []bool{false, true} {
			var clock wrongClock
			if fromStart {
				clock.set(-eightDays)
			}
			withCluster(t, size, func(r clusterRig) {
				r.place(1, r.create("t", 1, 1), 1)
				clock.set(-eightDays)
				for range 2 {
					time.Sleep(15 * time.Minute)
					if err := r.produceAt("t", time.Now()); err != nil {
						t.Errorf("%d brokers, wrong from the start: %t: %v", size, fromStart, err)
					}
				}
				tooLate := time.Now().Add(2 * time.Hour)
				if size == 1 && fromStart { // it knows that its clock is behind, but not how far
					tooLate = time.UnixMilli(time.Now().UnixMicro())
				}
				r.wantError(r.produceAt("t", tooLate), "time.max.ahead")
			}, clock.option, func(_ *broker.Config, e *broker.Env) {
				if size == 1 { // it has no other clock to compare with
					e.Built = time.Now().Add(-24 * time.Hour)
				}
			})
		}
	}
}

func TestCopyOfKafkaKeepsBuiltInPeriodsUnset(t *testing.T) {
	fromKafka(t, 1, nil, func(a, b *site) {
		f := func(age time.Duration, waits bool) {
			time.Sleep(time.Minute)
			c := b.Broker(1).Image().Topic("orders").Config
			b.want("retention, and whether records and tombstones wait", []any{c.RetentionAge, c.RetentionWaits, c.TombstonesWait}, []any{age, waits, true})
		}
		const week = 7 * 24 * time.Hour
		a.set("orders", "retention.age", "7d")
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		f(week, false)
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Unset: []string{"retention.age"}}))
		f(week, true)
		a.set("orders", "retention.age", "1h")
		f(time.Hour, false)
	})
}

// The only broker has stored the wrong time by its second start, so only its log shows that the clock is behind.
func TestSlowClockRefusesNoRecordAfterRestarts(t *testing.T) {
	var clock wrongClock
	withCluster(t, 1, func(r clusterRig) {
		r.createPlain("t")
		r.ok(r.produceAt("t", time.Now()))
		clock.set(-eightDays)
		for range 2 {
			r.Stop(1)
			time.Sleep(3 * time.Hour)
			r.Restart(1)
			r.ok(r.produceAt("t", time.Now()))
			r.wantError(r.produceAt("t", time.UnixMilli(time.Now().UnixMicro())), "time.max.ahead")
			time.Sleep(2 * time.Minute)
		}
	}, clock.option)
}
