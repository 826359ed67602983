package integration

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func withEmptyStore() testcluster.Option {
	store := vfs.NewMemFS(1)
	store.Mkdir("/store")
	return func(c *broker.Config, env *broker.Env) { c.TierURL, env.TierFS = "file:///store", store }
}

// writeSegments pauses so that each segment becomes a tiered object of its own.
func (r *backlogRig) writeSegments(n int) {
	for range n {
		r.write(0, 7)
		time.Sleep(300 * time.Millisecond)
	}
}

func TestRetentionKeepsWhatIsNotCommitted(t *testing.T) {
	testenv.Medium(t)
	const tiered = " tier=on local.retention.bytes=1"
	for _, rule := range []string{"retention.age=1s", "retention.age=5s" + tiered} { // TestSeekBackwards has retention.bytes
		t.Run(rule, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newBacklogRig(t, 3, withEmptyStore())
				r.create(1, rule)
				r.writeSegments(14)
				r.wantStart("without the group", 0, 0)
				r.wantFinding(`backlog_group: .*"payments", which does not exist`)
				r.wantFinding(`backlog_retained: hot keeps`)

				r.commit("payments", 0, 20)
				r.wantStart("after a commit", 0, 20)
				r.Kill(r.leader(0))
				r.wantStart("on a new leader", 0, 20)
				r.Restart()

				r.alter("backlog.groups=payments,audit")
				r.commit("audit", 0, 40)
				r.commit("payments", 0, 80)
				r.wantStart("with a slower group", 0, 40)
				r.ok(r.c.DeleteGroup(r.ctx, "audit"))
				r.wantStart("after its deletion", 0, 40)
				r.wantFinding(`backlog_group: .*"audit", which does not exist`)
				r.alter("backlog.groups=payments")
				r.wantStart("once it is not named", 0, 80)

				r.ok(r.c.AddPartitions(r.ctx, "hot", 2, false))
				r.write(1, 30)
				r.wantStart("in an added partition", 1, 0)
				must(r.c.Trim(r.ctx, "hot", 1, 25))
				r.wantStart("after a trim", 1, 25)
			})
		})
	}
}

// The leader's copy of the offset is out of date when the records expire.
func TestSeekBackwards(t *testing.T) {
	for _, tier := range []string{"off", "on"} {
		synctest.Test(t, func(t *testing.T) {
			r := newBacklogRig(t, 1, withEmptyStore())
			r.create(1, "retention.bytes=64KiB tier="+tier)
			r.writeSegments(7)
			r.commit("payments", 0, 49)
			time.Sleep(3 * time.Second)
			r.commit("payments", 0, 10)
			r.write(0, 100)
			r.wantStart("with tier="+tier, 0, 10)
		})
	}
}

func TestOffsetsInATransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.create(1, "retention.bytes=1KiB")
		r.write(0, 30)
		g := must(r.c.NewGroupConsumer(client.GroupOptions{Group: "payments", Topics: []string{"hot"}, ManualCommit: true}))
		defer g.Close()
		for n := 0; n < 30; {
			n += len(must(g.Poll(r.ctx)))
		}
		tx := must(r.c.NewTxnProducer(r.ctx, "tx", client.TxnOptions{}))
		defer tx.Close()
		r.ok(tx.Begin())
		r.ok(tx.CommitOffsets(r.ctx, g))
		r.wantStart("while it is open", 0, 0)
		r.ok(tx.Commit(r.ctx))
		r.wantStart("once it is committed", 0, 30)
	})
}

func TestNamedGroupDoesNotExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1, func(c *broker.Config, _ *broker.Env) { c.GroupRetention = time.Minute })
		r.create(1, "")
		r.write(0, 2)
		r.commit("payments", 0, 1)
		r.commit("other", 0, 1)
		time.Sleep(3 * time.Minute)
		if groups := must(r.c.ListGroups(r.ctx)); len(groups) != 1 || groups[0].Name != "payments" {
			t.Fatalf("got the groups %+v, want only payments", groups)
		}
	})
}

func TestTombstoneWaitsForTheGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.create(1, "cleanup.policy=compact tombstone.retention=0s")
		must(r.p.Produce(r.ctx, client.Record{Topic: "hot", Key: []byte("deleted")}))
		firstKey := func() string {
			for range 3 {
				time.Sleep(2 * time.Second)
				must(r.p.Produce(r.ctx, client.Record{Topic: "hot", Key: []byte("kept"), Value: []byte("v")}))
				must(r.c.CompactTopic(r.ctx, "hot"))
			}
			x := must(r.c.NewConsumer(client.ConsumerOptions{}))
			defer x.Close()
			r.ok(x.AssignTopic(r.ctx, "hot", client.Range{}))
			return string(must(x.Poll(r.ctx))[0].Key)
		}
		if got := firstKey(); got != "deleted" {
			t.Fatalf("before the commit, the first key is %q, want the tombstone", got)
		}
		r.commit("payments", 0, 4)
		if got := firstKey(); got != "kept" {
			t.Fatalf("after the commit, the first key is %q, want the tombstone gone", got)
		}
	})
}

func TestTimeUntilTheDiskFills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.Disk(1).SetCapacity(1 << 30)
		r.create(1, "")
		time.Sleep(37 * time.Millisecond) // so that no write races with a measurement
		run := func(commits bool) {
			for second := range 30 {
				r.write(0, 20)
				if commits && second%5 == 0 {
					r.commit("payments", 0, r.offset(0, client.End()))
				}
				time.Sleep(time.Second)
				if commits && second > 2 {
					r.wantFinding(`^$`)
				}
			}
		}
		run(true)
		run(false)
		r.wantFinding(`backlog_disk: .*"payments".* at 2\dKiB/s, the disk of .* is full in 1[0-3]h`)
		r.alter("backlog.bytes=100MiB")
		run(false)
		r.wantFinding(`^$`)
	})
}

func TestBadSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 1)
		r.create(1, "")
		f := func(topic, text, want string) {
			t.Helper()
			_, err := r.c.CreateTopic(r.ctx, client.TopicSpec{Name: topic, Partitions: 1, Settings: settings(text)})
			if !errors.Is(err, wire.CodeInvalidSetting) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", text, err, want)
			}
		}
		f("t", "backlog.bytes=1MiB", "requires backlog.groups")
		f("t", "backlog.groups=a,,b", "not a group name")
		f("t", "backlog.groups=a,a", "twice")
		f("t", "backlog.groups="+strings.Repeat("a,", 17), "more than 16")
		f("t", "backlog.groups=a delay.target=hot", "set it on hot")
		f(wire.RetryTopic("a", "hot"), "backlog.groups=a backlog.bytes=1MiB", "stop the group itself")
		r.alter("backlog.groups=a," + strings.Repeat("b", wire.MaxGroupName))
	})
}

// A leader that has not heard of the setting goes on deleting.
func TestNamingAGroupWaitsForTheLeaders(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		r := newBacklogRig(t, 3)
		must(r.c.CreateTopic(r.ctx, client.TopicSpec{Name: "hot", Partitions: 1, Replication: 1}))
		leader := r.leader(0)
		r.Isolate(leader)
		time.Sleep(10 * time.Second)
		c := must(client.New(client.Options{Servers: []string{r.Addrs()[leader%3]}, Dialer: r.Net}))
		defer c.Close()
		ctx, cancel := context.WithTimeout(r.ctx, 20*time.Second)
		defer cancel()
		r.ok(c.AlterTopic(ctx, "hot", client.TopicChange{Set: settings("backlog.groups=none")}))
		err := c.AlterTopic(ctx, "hot", client.TopicChange{Set: settings("backlog.groups=payments")})
		if err == nil || !strings.Contains(err.Error(), "may not be in force") {
			t.Fatalf("got %v, want an unconfirmed change", err)
		}
		plan := must(c.Operator().Plan(r.ctx, client.ClusterFile{Text: []byte("[topic hot]\nbacklog.groups = payments\n")}))
		if err := c.Operator().Apply(r.ctx, plan, nil); err == nil || !strings.Contains(err.Error(), "may not be in force") {
			t.Fatalf("a cluster file: got %v, want an unconfirmed change", err)
		}
	})
}
