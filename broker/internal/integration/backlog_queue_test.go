package integration

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

// workOff runs a worker of the strict queue "shipping" to the end of a topic, and returns the offsets that it
// has accepted. It rejects one offset until that is redriven.
func workOff(ctx context.Context, c *client.Client, topic string, bad wire.Offset) (accepted []wire.Offset, err error) {
	if err := c.Operator().AlterGroup(ctx, "shipping", client.GroupChange{Set: settings("share.order=strict")}); err != nil {
		return nil, err
	}
	o := client.GroupOptions{Group: "shipping", Topics: []string{topic}, Range: client.Range{To: client.End()}}
	err = c.Handle(ctx, client.HandlerOptions{Workers: 1, GroupOptions: o}, func(_ context.Context, d client.Delivery) error {
		if d.Offset == bad && d.Redrives == 0 {
			return client.Permanent(errors.New("declined"))
		}
		accepted = append(accepted, d.Offset)
		return nil
	})
	return accepted, err
}

// withWaitingKey has 70 expired records of one key. The queue has rejected offset 20, and has not read from 50 on.
func withWaitingKey(t *testing.T, brokers int, rule string, test func(*backlogRig), adapt ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, brokers, append(adapt, withEmptyStore())...)
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "hot", Partitions: 1, Settings: settings("segment.bytes=8KiB max.batch.bytes=8KiB " + rule)}))
		must(workOff(r.ctx, r.c, "hot", 20))
		for n := range 70 {
			if n == 1 || n == 50 {
				must(workOff(r.ctx, r.c, "hot", 20))
			}
			record := hotRecord(0, n)
			record.Key = []byte("order")
			must(r.p.Produce(r.ctx, record))
			time.Sleep(50 * time.Millisecond)
		}
		time.Sleep(10 * time.Second)
		r.wantStart("while the key waits", 0, 21)
		test(r)
	})
}

func TestRetentionWaitsForAStrictQueue(t *testing.T) {
	testenv.Medium(t)
	for _, rule := range []string{"retention.age=10s", "retention.bytes=8KiB", "retention.age=10s tier=on local.retention.bytes=1"} {
		withWaitingKey(t, 3, rule, func(r *backlogRig) {
			r.wantFinding(`backlog_retained: hot keeps .* "shipping", a strict queue`)
			r.Kill(r.leader(0))
			time.Sleep(2 * time.Minute)
			r.wantStart(rule+", on a new leader and beyond the group's retention", 0, 21)
			r.Restart()

			must(r.c.Redrive(r.ctx, "shipping", client.RedriveOptions{}))
			if got := must(workOff(r.ctx, r.c, "hot", 20)); len(got) != 50 || !slices.IsSorted(got) {
				r.Fatalf("%s: got %v, want 20 to 69", rule, got)
			}
			time.Sleep(6 * time.Second)
			if start := r.offset(0, client.Start()); start < 56 {
				r.Fatalf("%s: the log starts at %d after the queue has finished", rule, start)
			}
		}, func(c *broker.Config, _ *broker.Env) { c.GroupRetention = time.Minute })
	}
}

func TestStrictQueueReleasesItsTopic(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, wantListed bool, change func(*backlogRig)) {
		t.Run(name, func(t *testing.T) {
			withWaitingKey(t, 1, "retention.age=10s owner=user:shop", func(r *backlogRig) {
				time.Sleep(2 * time.Minute) // an idle topic must notice too
				change(r)
				time.Sleep(15 * time.Second)
				r.wantStart("then", 0, 70)
				if got := r.Broker(1).Image().Topic("hot").Queues(); len(got) > 0 != wantListed {
					r.Fatalf("the topic lists %q", got)
				}
			})
		})
	}
	f("deleted", false, func(r *backlogRig) { r.ok(r.c.DeleteGroup(r.ctx, "shipping")) })
	f("no longer strict", false, func(r *backlogRig) {
		r.ok(r.c.Operator().AlterGroup(r.ctx, "shipping", client.GroupChange{Set: settings("share.order=key")}))
	})
	f("the owner declines", true, func(r *backlogRig) { r.alter("backlog.strict=expire") })
	f("quota", true, func(r *backlogRig) {
		r.ok(r.c.SetQuota(r.ctx, wire.Quota{Scope: wire.QuotaTenant, Name: "default", StoredBytes: 50 << 10}))
	})
	f("disk", true, func(r *backlogRig) { r.nearlyFill(1) })
	f("deleted when sealed", false, func(r *backlogRig) {
		r.alter("mirror.role=sealed")
		r.ok(r.c.DeleteGroup(r.ctx, "shipping"))
	})
	f("deleted when not awaited", false, func(r *backlogRig) {
		r.alter("backlog.strict=expire")
		time.Sleep(2 * time.Minute)
		r.ok(r.c.DeleteGroup(r.ctx, "shipping"))
	})
}

// nearlyFill takes a disk to 91 %. Writes are refused from 92 %.
func (r *backlogRig) nearlyFill(node int) {
	r.Disk(node).SetCapacity(1 << 40)
	total, free, err := r.Disk(node).Space("/")
	r.ok(err)
	r.Disk(node).SetCapacity((total - free) * 100 / 91)
}

func TestStrictQueueGivesWayOnlyIfThatFreesSpace(t *testing.T) {
	testenv.Medium(t)
	f := func(rule string, wantKept bool) {
		withWaitingKey(t, 3, "retention.age=10s "+rule, func(r *backlogRig) {
			time.Sleep(2 * time.Minute)     // an idle topic must notice too
			r.nearlyFill(r.leader(0)%3 + 1) // a follower
			time.Sleep(20 * time.Second)
			if start := r.offset(0, client.Start()); start <= 21 != wantKept {
				r.Fatalf("%q: the log starts at %d", rule, start)
			}
		})
	}
	f("", false)
	f("tier=on local.retention.age=1d", false)
	f("tier=on local.retention.bytes=1", true)
}

func TestStrictQueueStopsNoProducer(t *testing.T) {
	withWaitingKey(t, 1, "retention.age=10s", func(r *backlogRig) {
		r.commit("payments", 0, 70)
		r.alter("backlog.groups=payments backlog.bytes=16KiB")
		r.write(0, 2)
		r.wantStart("beside a named group", 0, 21)
	})
}

func TestCopyWaitsForAStrictQueue(t *testing.T) {
	testenv.Medium(t)
	twoSites(t, 1, func(a, b *site) {
		b.must(b.CreateMirror(b.ctx, a.spec("dr")))
		a.must(a.write("orders", "first"))
		value(workOff(a.ctx, a.Client, "orders", -1))(a)
		a.must(a.write("orders", "second"))
		a.must(a.AlterTopic(a.ctx, "orders", client.TopicChange{Set: settings("retention.age=5s")}))
		time.Sleep(2 * time.Minute)
		value(b.PromoteMirror(b.ctx, "dr", false))(b)
		time.Sleep(time.Minute)
		b.want("accepted", value(workOff(b.ctx, b.Client, "orders", -1))(b), "[1]")
		time.Sleep(time.Minute)
		b.want("the start", value(b.Offset(b.ctx, "orders", 0, client.Start()))(b).Offset, 3) // the promotion has appended its fork
	})
}
