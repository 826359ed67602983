package kafkaclients

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/teralog/teralog/sim/teralogtest"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// faults are the same through the Go package and through `teralog dev fault`.
type faults struct {
	killLeader, restart, clear func()
	advanceClock               func(time.Duration)
	inject                     func(kind, name string) (wait func())
}

func packageFaults(t *testing.T) (*cluster, faults) {
	c := teralogtest.Start(t, teralogtest.Topic("t", 1), teralogtest.Topic("later", 1, "delay.target=t"))
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	kinds := map[string]func(string) *teralogtest.Fault{
		"lose-offset-commit": c.LoseOffsetCommit, "lose-txn-commit": c.LoseTxnCommit,
		"rebalance": c.Rebalance, "expire-sessions": c.ExpireSessions,
		"throttle": func(string) *teralogtest.Fault { return c.Throttle(1) },
	}
	return &cluster{T: t, ctx: ctx, seeds: c.KafkaServers()}, faults{
		killLeader: func() { c.KillLeader("t", 0) }, restart: c.Restart, clear: c.Clear,
		advanceClock: func(d time.Duration) { c.AdvanceClock(d) },
		inject:       func(kind, name string) func() { return kinds[kind](name).Wait },
	}
}

func commandFaults(t *testing.T) (*cluster, faults) {
	c := startCluster(t, 3, "--reserve", "0", "--failure-timeout", "5s") // a busy machine must not cause failovers
	c.teralog("", "topic create t -p 1")
	c.teralog("", "topic create later -p 1 --config delay.target=t")
	command := func(args string) func() { return func() { c.teralog("", "dev fault "+args) } }
	return c, faults{
		killLeader: command("kill-leader t"), restart: command("restart"), clear: command("clear"),
		advanceClock: func(d time.Duration) { command(fmt.Sprint("advance-clock ", d))() },
		inject: func(kind, name string) func() {
			command(kind + " " + name)()
			return command("wait")
		},
	}
}

func withFaults(t *testing.T, f func(*cluster, faults)) {
	t.Run("package", func(t *testing.T) { f(packageFaults(t)) })
	t.Run("command", func(t *testing.T) { f(commandFaults(t)) })
}

// A witness is a franz-go client that counts what it sees of faults.
type witness struct {
	*kgo.Client
	c                      *cluster
	lostCommits, throttles atomic.Int32
}

func newWitness(c *cluster, opts ...kgo.Opt) *witness {
	w := &witness{c: c}
	var err error
	w.Client, err = kgo.NewClient(append(opts, kgo.SeedBrokers(c.seeds...), kgo.DefaultProduceTopic("t"), kgo.WithHooks(w),
		kgo.MetadataMinAge(10*time.Millisecond), kgo.HeartbeatInterval(100*time.Millisecond), kgo.FetchMaxWait(100*time.Millisecond))...)
	c.must(err)
	c.Cleanup(w.Close)
	return w
}

func (w *witness) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	if e.ReadErr != nil && (kmsg.Key(key) == kmsg.OffsetCommit || kmsg.Key(key) == kmsg.EndTxn) {
		w.lostCommits.Add(1)
	}
}

func (w *witness) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { w.throttles.Add(1) }

func (w *witness) write(value string) {
	w.c.Helper()
	w.c.must(w.ProduceSync(w.c.ctx, kgo.StringRecord(value)).FirstErr())
}

func (w *witness) expect(values string) {
	w.c.Helper()
	var got []string
	for len(got) < len(strings.Fields(values)) && w.c.ctx.Err() == nil {
		w.PollFetches(w.c.ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	w.c.equal("records", strings.Join(got, " "), values)
}

func TestFaultKillLeader(t *testing.T) {
	withFaults(t, func(c *cluster, f faults) {
		w := newWitness(c, kgo.ConsumeTopics("t"))
		for range 2 {
			w.write("before")
			old, _, _ := w.PartitionLeader("t", 0)
			f.killLeader()
			w.write("after")
			w.expect("before after")
			leader, _, _ := w.PartitionLeader("t", 0)
			c.equal("the leader changed", leader != old, true)
			f.restart()
		}
	})
}

func TestFaultLostCommits(t *testing.T) {
	withFaults(t, func(c *cluster, f faults) {
		tx := newWitness(c, kgo.TransactionalID("tx"))
		wait := f.inject("lose-txn-commit", "tx")
		for i, end := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit, kgo.TryCommit} {
			c.must(tx.BeginTransaction())
			tx.write(fmt.Sprint(i))
			c.must(tx.EndTransaction(c.ctx, end))
			c.equal("lost responses", tx.lostCommits.Load(), min(i, 1))
		}
		wait()

		g := newWitness(c, kgo.ConsumeTopics("t"), kgo.ConsumerGroup("g"), kgo.DisableAutoCommit(), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
		g.expect("1 2")
		wait = f.inject("lose-offset-commit", "g")
		c.must(g.CommitUncommittedOffsets(c.ctx))
		wait()
		c.equal("lost responses", g.lostCommits.Load(), 1)
	})
}

func TestFaultRebalance(t *testing.T) {
	withFaults(t, func(c *cluster, f faults) {
		check := func(group string, protocol kgo.Opt, onRebalance string) {
			events := make(chan string, 100)
			note := func(what string) func(context.Context, *kgo.Client, map[string][]int32) {
				return func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
					if len(partitions["t"]) > 0 {
						events <- what
					}
				}
			}
			expect := func(want string) {
				for event := range strings.FieldsSeq(want) {
					c.eventually(group+" "+event, func() bool { return len(events) > 0 })
					c.equal(group, <-events, event)
				}
			}
			newWitness(c, protocol, kgo.ConsumeTopics("t"), kgo.ConsumerGroup(group),
				kgo.OnPartitionsAssigned(note("assigned")), kgo.OnPartitionsRevoked(note("revoked")), kgo.OnPartitionsLost(note("lost")))
			expect("assigned")
			f.inject("rebalance", group)()
			expect(onRebalance)
			f.inject("expire-sessions", group)()
			expect("lost assigned")
		}

		check("eager", kgo.Balancers(kgo.RangeBalancer()), "revoked assigned")
		check("cooperative", kgo.Balancers(kgo.CooperativeStickyBalancer()), "")
		check("kip848", kgo.ServerSideBalancer(), "revoked assigned")
	})
}

func TestFaultThrottle(t *testing.T) {
	withFaults(t, func(c *cluster, f faults) {
		w := newWitness(c)
		wait := f.inject("throttle", "1")
		w.write("a")
		wait()
		f.clear()
		before := w.throttles.Load()
		w.write("b")
		c.equal("throttled responses", w.throttles.Load(), max(before, 1))
	})
}

func TestFaultAdvanceClock(t *testing.T) {
	withFaults(t, func(c *cluster, f faults) {
		w := newWitness(c, kgo.ConsumeTopics("t"))
		for range 2 {
			r := &kgo.Record{Topic: "later", Value: []byte("delayed"), Headers: []kgo.RecordHeader{{Key: "delay", Value: []byte("2h")}}}
			c.must(w.ProduceSync(c.ctx, r).FirstErr())
			f.advanceClock(time.Hour)
			w.write("early")
			f.advanceClock(time.Hour)
			w.write("late")
			w.expect("early delayed late")
		}
	})
}

func TestFaultsNeedALoginWithAlter(t *testing.T) {
	password := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(password, []byte("a-long-test-password"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := startCluster(t, 3, "--reserve", "0", "--failure-timeout", "5s", "--auth", "scram", "--admin-password-file", password, "--allow-insecure-auth")
	c.refuses("dev fault ls", "UNAUTHENTICATED")
	c.env = append(c.env, "TERALOG_USER=admin", "TERALOG_PASSWORD_FILE="+password)
	c.teralog("", "topic create t -p 1 -r 3")
	c.teralog("", "user create tester --password-file "+password)
	c.teralog("", "acl allow --principal tester --cluster --topic t --op describe")
	c.teralog("", "dev fault ls") // every broker has applied these changes
	c.refuses("dev fault kill-leader t --auth-user tester", "DENIED")
	c.teralog("", "acl allow --principal tester --cluster --op alter")
	c.teralog("", "dev fault ls")
	c.teralog("", "dev fault kill-leader t --auth-user tester")
	c.teralog("", "dev fault restart --auth-user tester")
}

func TestFaultListAndResetClock(t *testing.T) {
	c := startCluster(t, 1, "--reserve", "0")
	f := func(command, want string) {
		t.Helper()
		c.teralog("", "dev fault "+command)
		var list struct {
			Faults []struct{ Active bool }
			Clock  struct {
				Ahead int64 `json:"ahead_ms"`
			}
		}
		c.must(json.Unmarshal([]byte(c.teralog("", "dev fault ls -o json")), &list))
		c.equal(command, fmt.Sprint(list), want)
	}

	f("throttle 10KiB/s", "{[{true}] {0}}")
	f("advance-clock 1d", "{[{true}] {86400000}}")
	f("clear", "{[{false}] {86400000}}")
	f("reset-clock", "{[{false}] {0}}")
	c.refuses("dev fault wait", "cleared before it fired")
}

func TestFaultsAreRefusedByServe(t *testing.T) {
	c := &cluster{T: t, ctx: t.Context()}
	serve := exec.Command(binary, "serve", "--data-dir", t.TempDir(), "--listen", "127.0.0.1:0", "--reserve", "0")
	p := c.background(serve)
	c.must(p.AwaitReady(c.ctx))
	c.env = append(os.Environ(), "TERALOG_SERVERS="+p.Addr)
	for _, command := range []string{"ls", "kill-leader t", "throttle 1", "lose-txn-commit", "advance-clock 1h"} {
		c.refuses("dev fault "+command, "takes no faults")
	}
}

func (c *cluster) refuses(args, want string) {
	c.Helper()
	if _, stderr, err := c.try("", binary, strings.Fields(args)...); err == nil || !strings.Contains(stderr, want) {
		c.Fatalf("%s: %v, %s; want %s", args, err, stderr, want)
	}
}
