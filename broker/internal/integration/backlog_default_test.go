package integration

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc"
)

const oneDay = 24 * time.Hour

// A defaultsRig has a topic "hot" that names no group, on brokers whose time can pass at once.
type defaultsRig struct {
	*backlogRig
	skipped atomic.Int64 // nanoseconds
	wrong   atomic.Int64 // milliseconds by which the wall clocks are ahead
}

func withDefaults(t *testing.T, brokers int, rule string, test func(*defaultsRig), adapt ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		r := new(defaultsRig)
		r.backlogRig = newBacklogRig(t, brokers, append(adapt, withEmptyStore(), r.clocks)...)
		r.ctx = t.Context()
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "hot", Partitions: 1, Settings: settings("segment.bytes=8KiB max.batch.bytes=8KiB " + rule)}))
		test(r)
	})
}

func (r *defaultsRig) clocks(_ *broker.Config, e *broker.Env) {
	machine := e.Now
	e.TidyEvery = time.Second
	e.Now = func() mem.Now {
		now, skipped := machine(), time.Duration(r.skipped.Load())
		now.Mono, now.Wall = now.Mono+skipped, now.Wall+skipped.Milliseconds()+r.wrong.Load()
		return now
	}
}

// pass moves both clocks of all brokers, as if they had been paused, and lets them act.
func (r *defaultsRig) pass(d time.Duration) {
	time.Sleep(15 * time.Second)
	r.skipped.Add(int64(d))
	time.Sleep(time.Minute)
}

// wantFirst expects every running replica to start within a segment below an offset.
func (r *defaultsRig) wantFirst(when string, want wire.Offset) {
	r.Helper()
	time.Sleep(45 * time.Second)
	r.wantStart(when, 0, want)
	for n := range len(r.Addrs()) {
		b := r.Broker(n + 1)
		if b == nil || b.Image().Topic("hot").Config.Tiered {
			continue
		}
		if p := b.Set().Replica(wire.PartitionID{Topic: b.Image().Topic("hot").ID}); p != nil {
			if got := p.View().Start; got > want || got <= want-8 {
				r.Fatalf("%s: broker %d starts at %d, want %d or up to a segment less", when, n+1, got, want)
			}
		}
	}
}

// work runs a worker of the queue "jobs" to the end of the topic, and returns the offsets that it got.
func (r *defaultsRig) work() (got []wire.Offset) {
	r.ok(r.c.Operator().AlterGroup(r.ctx, "jobs", client.GroupChange{Set: settings("share.record.lock.duration.ms=20000")}))
	o := client.GroupOptions{Group: "jobs", Topics: []string{"hot"}, Range: client.Range{To: client.End()}}
	r.ok(r.c.Handle(r.ctx, client.HandlerOptions{Workers: 1, GroupOptions: o}, func(_ context.Context, d client.Delivery) error {
		got = append(got, d.Offset)
		return nil
	}))
	return got
}

func (r *defaultsRig) letters() (values []string) {
	for l, err := range r.c.DeadLetters(r.ctx, "jobs") {
		r.ok(err)
		values = append(values, string(l.Value))
	}
	return values
}

func (r *defaultsRig) exists(group string) bool {
	_, err := r.c.DescribeGroup(r.ctx, group)
	if !errors.Is(err, wire.CodeUnknownGroup) {
		r.ok(err)
	}
	return err == nil
}

// fillTo takes a disk to so many per cent. disk-warn is 85.
func (r *defaultsRig) fillTo(node int, percent int64) {
	r.Disk(node).SetCapacity(1 << 40)
	total, free, err := r.Disk(node).Space("/")
	r.ok(err)
	r.Disk(node).SetCapacity((total - free) * 100 / percent)
}

// withSlowGroup has 70 records that are eight days old. The group "slow" has read 20 of them.
func withSlowGroup(t *testing.T, brokers int, rule string, test func(*defaultsRig)) {
	withDefaults(t, brokers, rule, func(r *defaultsRig) {
		r.write(0, 70)
		r.commit("slow", 0, 20)
		r.commit("fast", 0, 70)
		r.pass(8 * oneDay)
		test(r)
	})
}

func TestBuiltInRetentionWaitsForGroups(t *testing.T) {
	testenv.Medium(t)
	for _, rule := range []string{"", "tier=on local.retention.bytes=1"} {
		t.Run(rule, func(t *testing.T) {
			withDefaults(t, 3, rule, func(r *defaultsRig) {
				for range 7 {
					r.write(0, 10)
					time.Sleep(2 * time.Second) // for an object of their own
				}
				r.commit("slow", 0, 20)
				r.commit("fast", 0, 70)
				r.pass(6 * oneDay)
				r.wantFirst("before anything has expired", 0)
				r.wantFinding(`^$`)
				r.pass(2 * oneDay)
				r.wantFirst("after eight days", 20)
				r.wantFinding(`^backlog_retained: hot keeps expired records in 1 of its partitions for group "slow"; .* 14d`)

				r.Kill(r.leader(0))
				r.wantFirst("on a new leader", 20)
				r.Restart()
				r.commit("slow", 0, 40)
				r.wantFirst("after a commit", 40)
				r.pass(5 * oneDay)
				r.wantFirst("after 13 days", 40)
				r.pass(oneDay)
				r.wantFirst("after 14 days", 70)
				r.wantFinding(`^$`)
			})
		})
	}
}

func TestWhatEndsTheWaitForAGroup(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, brokers int, change func(*defaultsRig)) {
		t.Run(name, func(t *testing.T) {
			withSlowGroup(t, brokers, "owner=user:shop", func(r *defaultsRig) {
				r.wantFirst("before", 20)
				time.Sleep(2 * time.Minute) // an idle topic must notice too
				change(r)
				r.wantFirst("then", 70)
				r.wantFinding(`^$`)
			})
		})
	}

	f("a deletion", 1, func(r *defaultsRig) {
		r.wantMetric(`teralog_retention_waiting_partitions{topic="hot",group="slow",kept="records"} 1`)
		r.ok(r.c.DeleteGroup(r.ctx, "slow"))
	})
	f("a chosen retention", 1, func(r *defaultsRig) { r.alter("retention.age=7d") })
	f("backlog.strict", 1, func(r *defaultsRig) { r.alter("backlog.strict=expire") })
	f("the quota", 1, func(r *defaultsRig) {
		r.ok(r.c.SetQuota(r.ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "default", StoredBytes: 50 << 10}))
	})
	f("the leader's disk", 1, func(r *defaultsRig) { r.fillTo(1, 87) })
	f("a follower's disk", 3, func(r *defaultsRig) { r.fillTo(r.leader(0)%3+1, 87) })
}

func TestChosenRetentionWaitsForNoGroup(t *testing.T) {
	withSlowGroup(t, 1, "retention.age=7d", func(r *defaultsRig) { r.wantFirst("with retention.age", 70) })
	withSlowGroup(t, 1, "retention.bytes=16KiB", func(r *defaultsRig) { r.wantFirst("with retention.bytes", 54) })
}

func TestIdleWaitAsksNoCoordinator(t *testing.T) {
	withSlowGroup(t, 1, "", func(r *defaultsRig) {
		confirmations := func() (n wire.Offset) {
			for shard := range int32(len(r.Broker(1).Image().TopicByID(coord.GroupsTopic).States)) {
				n += r.Broker(1).Set().Replica(wire.PartitionID{Topic: coord.GroupsTopic, Partition: shard}).View().End
			}
			return n
		}
		r.wantFirst("before", 20)
		time.Sleep(time.Minute)
		before := confirmations()
		time.Sleep(5 * time.Minute)
		if got := confirmations(); got != before {
			r.Fatalf("the coordinators have written %d records while nothing changed", got-before)
		}
	})
}

func TestRetentionWithoutGroupsIsOnTime(t *testing.T) {
	withDefaults(t, 1, "", func(r *defaultsRig) {
		r.write(0, 70)
		r.wrong.Store((20 * oneDay).Milliseconds())
		time.Sleep(11 * time.Minute)
		r.wantFirst("after a step of the clock", 0)
		r.pass(7 * oneDay)
		r.wantFirst("after seven days", 70)
	})
}

func TestRetentionWaitsBesideANamedGroup(t *testing.T) {
	withSlowGroup(t, 1, "backlog.groups=payments", func(r *defaultsRig) {
		r.wantFirst("before the named group has read", 0)
		r.commit("payments", 0, 50)
		r.wantFirst("behind the other group", 20)
		r.pass(7 * oneDay)
		r.wantFirst("after the grace", 50)
	})
}

func TestRetentionWaitsForAnUnavailableCoordinator(t *testing.T) {
	testenv.Medium(t)
	withDefaults(t, 5, "", func(r *defaultsRig) {
		r.write(0, 70)
		r.commit("done", 0, 70)
		r.Kill(4) // some shard of the coordinator is left with one replica
		r.Kill(5)
		r.pass(8 * oneDay)
		r.wantFirst("without the offsets", 0)
		r.wantFinding(`backlog_unknown: hot keeps expired records`)
		r.pass(6 * oneDay)
		r.wantFirst("after the grace", 70)
	})
}

func TestBuiltInTombstoneRetentionWaitsForGroups(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, end func(*defaultsRig)) {
		t.Run(name, func(t *testing.T) {
			withDefaults(t, 3, "cleanup.policy=compact", func(r *defaultsRig) {
				wantKept := func(when string, want int) {
					r.Helper()
					kept := 0
					for n := range 3 {
						b := r.Broker(n + 1)
						v := b.Set().Replica(wire.PartitionID{Topic: b.Image().Topic("hot").ID}).View()
						if must(v.Log.Backlog(v.Start, v.End, 100)).Records == 2 {
							kept++
						}
					}
					if kept != want {
						r.Fatalf("%s: %d replicas have the tombstone, want %d", when, kept, want)
					}
				}
				for _, record := range []client.Record{{Key: []byte("a"), Value: []byte("v")}, {Key: []byte("a")}, {Key: []byte("b"), Value: []byte("v")}} {
					record.Topic = "hot"
					must(r.p.Produce(r.ctx, record))
				}
				r.commit("table", 0, 1)
				must(r.c.CompactTopic(r.ctx, "hot"))
				r.pass(2 * oneDay)
				wantKept("after two days", 3)
				r.wantFinding(`^backlog_retained: hot keeps expired tombstones in 1 of its partitions for group "table"; .* 8d`)
				end(r)
				wantKept("then", 0)
				r.wantFinding(`^$`)
			})
		})
	}

	f("a commit", func(r *defaultsRig) {
		r.commit("table", 0, 2)
		r.pass(10 * time.Minute)
	})
	f("the end of the grace", func(r *defaultsRig) {
		r.Kill(1)
		r.Restart()
		r.pass(5 * oneDay)
		r.wantFinding(`tombstones`)
		r.pass(oneDay)
	})
	f("a trim", func(r *defaultsRig) {
		must(r.c.Trim(r.ctx, "hot", 0, 3))
		time.Sleep(time.Minute)
	})
	f("a chosen period", func(r *defaultsRig) {
		r.alter("tombstone.retention=1d")
		time.Sleep(time.Minute)
	})
}

func TestRetentionWaitsForAQueue(t *testing.T) {
	testenv.Medium(t)
	withDefaults(t, 1, "", func(r *defaultsRig) {
		r.work()
		r.write(0, 30)
		r.pass(13 * oneDay)
		if got := r.work(); len(got) != 30 {
			r.Fatalf("after 13 days the queue got %v, want 30 jobs", got)
		}
		r.wantFirst("once the jobs are done", 30)

		r.write(0, 30)
		r.pass(15 * oneDay)
		r.write(0, 1)
		if got := r.work(); !slices.Equal(got, []wire.Offset{60}) {
			r.Fatalf("after 15 days the queue got %v, want only the new job", got)
		}
		time.Sleep(10 * time.Second)
		if got := r.letters(); len(got) != 1 || !strings.Contains(got[0], "offset 30 of hot/0 was deleted") || !strings.HasSuffix(got[0], "up to offset 59") {
			r.Fatalf("got the dead letters %q, want a notice of offsets 30 to 59", got)
		}
	})
}

func TestIdleQueueStaysWhileItsPositionIsInTheLog(t *testing.T) {
	testenv.Medium(t)
	withDefaults(t, 1, "retention.age=none", func(r *defaultsRig) {
		r.work()
		r.write(0, 10)
		r.work()
		r.commit("consumers", 0, 10)
		r.Kill(1)
		r.Restart()
		r.pass(31 * oneDay)
		r.pass(2 * oneDay)
		if r.exists("consumers") {
			r.Fatal("a group that has read everything has not expired")
		}
		r.write(0, 1)
		if got := r.work(); !slices.Equal(got, []wire.Offset{10}) {
			r.Fatalf("the queue got %v, want only the new job", got)
		}

		r.write(0, 5)
		time.Sleep(time.Minute) // or the queue would write its notice
		must(r.c.Trim(r.ctx, "hot", 0, 14))
		r.pass(31 * oneDay)
		r.pass(2 * oneDay)
		time.Sleep(time.Minute) // for its notice
		if r.exists("jobs") {
			r.Fatal("a queue whose position has left the log has not expired")
		}
		if got := r.letters(); len(got) != 1 || !strings.Contains(got[0], "offset 11 of hot/0 was deleted") || !strings.HasSuffix(got[0], "up to offset 13") {
			r.Fatalf("got the dead letters %q, want a notice of offsets 11 to 13", got)
		}
	})
}

func TestGroupStaysWhileRetentionWaitsForIt(t *testing.T) {
	testenv.Medium(t)
	withDefaults(t, 1, "", func(r *defaultsRig) {
		r.commit("monthly", 0, 0)
		r.pass(25 * oneDay)
		r.write(0, 10)
		r.pass(6 * oneDay)
		r.pass(2 * oneDay)
		r.pass(2 * oneDay)
		if !r.exists("monthly") {
			r.Fatal("the group has expired before its unread records")
		}
		r.wantFirst("after ten days", 0)
		r.pass(5 * oneDay)
		r.pass(2 * oneDay)
		if r.exists("monthly") {
			r.Fatal("the group has not expired after its records")
		}
	})
}

func TestCopyWaitsForTheMirroredGroups(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		var clock defaultsRig
		network, store := rpc.NewMemNet(), vfs.NewMemFS(1)
		a, b := newSite(t, network, store, "a", 1, clock.clocks), newSite(t, network, store, "b", 1, clock.clocks)
		a.ctx, b.ctx = t.Context(), t.Context()
		a.create("orders", 1)
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		a.must(a.write("orders", "unread"))
		a.must(a.SetGroupOffsets(a.ctx, "slow", client.GroupOffset{TopicPartition: client.TopicPartition{Topic: "orders"}}))
		start := func() wire.Offset { return value(b.Offset(b.ctx, "orders", 0, client.Start()))(b).Offset }
		time.Sleep(time.Minute)
		clock.pass(8 * oneDay)
		b.want("the start of the copy", start(), 0)
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		clock.pass(oneDay)
		b.want("the start after the promotion", start(), 0)
		clock.pass(6 * oneDay)
		b.want("the start after the grace", start(), 1)
	})
}
