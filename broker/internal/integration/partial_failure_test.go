package integration

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"syscall"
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

// A firewalledRig is a cluster with separate replica ports behind a firewall.
type firewalledRig struct {
	clusterRig
	*firewall
}

func replicaAddr(n int) string { return fmt.Sprintf("node%d:7402", n) }

func onNode(addr string, n int) bool { return strings.HasPrefix(addr, fmt.Sprintf("node%d:", n)) }

func withFirewall(t *testing.T, nodes int, test func(firewalledRig), options ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		f := new(firewall)
		c := testcluster.Start(t, nodes, append(options, f.install, func(c *broker.Config, _ *broker.Env) { c.ReplicaListen = replicaAddr(int(c.Node)) })...)
		r := firewalledRig{clusterRig{Cluster: c, t: t}, f}
		r.client = r.connect(c.Addrs()...)
		test(r)
	})
}

func (r firewalledRig) connect(servers ...string) *client.Client {
	c, err := client.New(client.Options{Servers: servers, Dialer: filteredDialer{r.firewall, r.Net, 0}})
	r.ok(err)
	r.t.Cleanup(func() { c.Close() })
	return c
}

func (r firewalledRig) isolate(n int) {
	r.drop(func(from int, addr string) bool { return from != 0 && (from == n || onNode(addr, n)) })
}

func (r firewalledRig) block(port string) {
	r.drop(func(_ int, addr string) bool { return addr == port })
}

// A pipeline sends numbers through a producer, a group that copies them in
// transactions, half of them by way of a delay, and a read_committed consumer.
type pipeline struct {
	firewalledRig
	producer *client.Producer

	mu      sync.Mutex
	sent    int
	pending map[string]time.Time
	longest time.Duration
}

// startPipeline gives each stage a client of its own that knows only one server.
func (r firewalledRig) startPipeline(server string) *pipeline {
	r.create("in", 3, 3)
	r.create("out", 3, 3)
	ctx, copier := r.t.Context(), r.connect(server)
	producer, err := r.connect(server).NewProducer(client.ProducerOptions{})
	r.ok(err)
	consumer, err := r.connect(server).NewConsumer(client.ConsumerOptions{ReadCommitted: true})
	r.ok(err)
	r.ok(consumer.AssignTopic(ctx, "out", client.Range{From: client.Start()}))
	p := &pipeline{firewalledRig: r, producer: producer, pending: map[string]time.Time{}}
	var stages sync.WaitGroup
	r.t.Cleanup(stages.Wait)
	stages.Go(func() {
		p.ended(copier.Process(ctx, client.ProcessOptions{TxnID: "copier", Group: client.GroupOptions{Group: "copier", Topics: []string{"in"}}}, copyRecords), nil)
	})
	stages.Go(func() {
		for ctx.Err() == nil {
			messages, err := consumer.Poll(ctx)
			if p.ended(err, messages); err != nil {
				return
			}
		}
	})
	return p
}

func copyRecords(ctx context.Context, tx *client.TxnProducer, in []client.Message) (err error) {
	for _, m := range in {
		if out := (client.Record{Topic: "out", Key: m.Key}); m.Offset%2 == 0 {
			err = errors.Join(err, tx.ProduceAsync(ctx, out, nil))
		} else if _, err := tx.Schedule(ctx, out, time.Now()); err != nil {
			return err
		}
	}
	return err
}

func (p *pipeline) ended(err error, messages []client.Message) {
	if err != nil && p.t.Context().Err() == nil {
		p.t.Error(err)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range messages {
		sent, ok := p.pending[string(m.Key)]
		if delete(p.pending, string(m.Key)); !ok {
			p.t.Errorf("record %s arrived twice", m.Key)
		}
		p.longest = max(p.longest, time.Since(sent))
	}
}

// run sends records for d, waits for all of them, and returns the longest transit time.
func (p *pipeline) run(d time.Duration) (longest time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(200 * time.Millisecond) {
		p.mu.Lock()
		key := strconv.Itoa(p.sent)
		p.sent, p.pending[key] = p.sent+1, time.Now()
		p.mu.Unlock()
		p.ok(p.producer.ProduceAsync(p.t.Context(), client.Record{Topic: "in", Key: []byte(key)}, func(_ client.Ack, err error) { p.ended(err, nil) }))
	}
	p.Await("all records have arrived", func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		longest, p.longest = max(longest, p.longest), 0
		return len(p.pending) == 0
	})
	return longest
}

func TestServiceReturnsWhileAFaultLasts(t *testing.T) {
	testenv.Medium(t)
	f := func(name string, inject func(r firewalledRig, n, other int)) {
		for shift, victim := range []string{"controller", "other"} {
			t.Run(name+"/"+victim, func(t *testing.T) {
				if testenv.Quick() && shift == 0 {
					t.Skip("long")
				}
				withFirewall(t, 3, func(r firewalledRig) {
					n := (int(r.Broker(1).Quorum().Leader.ID)+shift-1)%3 + 1
					p := r.startPipeline(testcluster.Addr(n))
					p.run(time.Second)
					inject(r, n, n%3+1)
					stall := p.run(8 * time.Second)
					if t.Log("longest stall:", stall); stall > 15*time.Second {
						t.Fail()
					}
				})
			})
		}
	}

	f("isolation", func(r firewalledRig, n, _ int) { r.isolate(n) })
	f("link", func(r firewalledRig, n, other int) {
		r.drop(func(from int, addr string) bool {
			return from == n && onNode(addr, other) || from == other && onNode(addr, n)
		})
	})
	f("direction", func(r firewalledRig, n, other int) {
		r.drop(func(from int, addr string) bool { return from == other && onNode(addr, n) })
	})
	f("peer port", func(r firewalledRig, n, _ int) { r.block(testcluster.PeerAddr(n)) })
	f("replica port", func(r firewalledRig, n, _ int) { r.block(replicaAddr(n)) })
	f("client port", func(r firewalledRig, n, _ int) { r.block(testcluster.Addr(n)) })
	f("disk above its watermark", func(r firewalledRig, n, _ int) {
		total, free, err := r.Disk(n).Space("data")
		r.ok(err)
		r.Disk(n).SetCapacity((total - free) * 100 / 93)
	})
	f("disk without space even for metadata", func(r firewalledRig, n, _ int) {
		r.Disk(n).BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite || op.Kind == vfs.OpAllocate {
				return syscall.ENOSPC
			}
			return nil
		})
	})
	f("hung disk", func(r firewalledRig, n, _ int) {
		r.Disk(n).BeforeOp(func(op vfs.Op) error {
			if op.Kind == vfs.OpWrite || op.Kind == vfs.OpSync {
				<-r.t.Context().Done()
			}
			return nil
		})
	})
}

func TestIsolatedLeaderStopsClaimingItsPartitions(t *testing.T) {
	withFirewall(t, 3, func(r firewalledRig) {
		id := r.create("t", 1, 3)
		r.create("single", 3, 1)
		n := int(r.state(1, "t").Leader)
		r.ok(r.Call(n, &wire.FindCoordinatorRequest{Create: true}, new(wire.FindCoordinatorResponse)))
		r.write("t", 0, 1)
		r.isolate(n)

		began, fetched := time.Now(), new(wire.FetchResponse)
		r.ok(r.Call(n, &wire.FetchRequest{Replica: wire.NoNode, MaxWaitMillis: 20_000, MinBytes: 1, MaxBytes: 1000,
			Partitions: []wire.FetchPartition{{Topic: id, Offset: 1, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1000}}}, fetched))
		if code := fetched.Partitions[0].Code; code != wire.CodeNotLeader || time.Since(began) > 4*time.Second {
			r.t.Errorf("a waiting fetch ended with %v after %v", code, time.Since(began))
		}
		var meta wire.MetadataResponse
		r.ok(r.Call(n, &wire.MetadataRequest{Topics: []string{"t", "single"}}, &meta))
		if meta.Controller != wire.NoNode || meta.Topics[0].Partitions[0].Code != wire.CodeNotLeader {
			r.t.Errorf("its metadata: %+v", meta)
		}
		for _, p := range meta.Topics[1].Partitions {
			if p.Code != wire.CodeOK {
				r.t.Errorf("a partition that no other broker can lead: %+v", p)
			}
		}
		var found wire.FindCoordinatorResponse
		r.ok(r.Call(n, &wire.FindCoordinatorRequest{}, &found))
		for shard, leader := range found.Shards {
			err := r.Call(n, &wire.ListGroupsRequest{Shard: int32(shard)}, new(wire.ListGroupsResponse))
			if int(leader.Node) == n || !errors.Is(err, wire.CodeNotCoordinator) {
				r.t.Fatalf("shard %d: leader %d, %v", shard, leader.Node, err)
			}
		}
	})
}

func TestLeaderWithFollowersServesWithoutAQuorum(t *testing.T) {
	withFirewall(t, 3, func(r firewalledRig) {
		r.create("t", 1, 3)
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		for i := range 10 {
			began := time.Now()
			if _, err := p.Produce(r.t.Context(), client.Record{Topic: "t", Value: []byte(strconv.Itoa(i))}); err != nil || time.Since(began) > time.Second {
				r.t.Fatalf("write %d took %v: %v", i, time.Since(began), err)
			}
			r.drop(func(_ int, addr string) bool { return strings.HasSuffix(addr, ":7401") })
			time.Sleep(time.Second)
		}
		r.expect("t", 10)
	})
}

// A leader on the minority side keeps a follower, so it does not suspend itself.
func TestConsumerAsksASecondBroker(t *testing.T) {
	withFirewall(t, 5, func(r firewalledRig) {
		r.create("t", 1, 5)
		replicas := r.state(1, "t").Replicas
		a, b := int(replicas[0]), int(replicas[1])
		x, err := r.connect(testcluster.Addr(a)).NewConsumer(client.ConsumerOptions{})
		r.ok(err)
		r.ok(x.AssignTopic(r.t.Context(), "t", client.Range{From: client.Start()}))
		r.drop(func(from int, addr string) bool {
			return from != 0 && (from == a || from == b) != (onNode(addr, a) || onNode(addr, b))
		})
		ctx, cancel := context.WithTimeout(r.t.Context(), 15*time.Second)
		defer cancel()
		r.write("t", 0, 1)
		_, err = x.Poll(ctx)
		r.ok(err)
	})
}

func TestSlowFollowersChangeNoLeader(t *testing.T) {
	testenv.Medium(t)
	withFirewall(t, 3, func(r firewalledRig) {
		r.create("t", 1, 3)
		before := r.state(1, "t")
		r.rate.Store(100 << 10) // too slow for a response of the full size to arrive in time
		p, err := r.client.NewProducer(client.ProducerOptions{Acks: client.AcksLeader})
		r.ok(err)
		for i := range 40 {
			_, err := p.Produce(r.t.Context(), client.Record{Topic: "t", Key: make([]byte, 100<<10), Value: []byte(strconv.Itoa(i))})
			r.ok(err)
		}
		r.awaitISR(1, "t", 1)
		r.awaitISR(1, "t", 3)
		if now := r.state(1, "t"); now.LeaderEpoch != before.LeaderEpoch {
			r.t.Errorf("the leader changed: %+v", now)
		}
		time.Sleep(5 * time.Second) // followers join when they are near the end
		r.expect("t", 40)
	})
}

func TestLeadershipReturnsOnlyAfterTheFault(t *testing.T) {
	testenv.Medium(t)
	withFirewall(t, 3, func(r firewalledRig) {
		r.create("t", 1, 3)
		before := r.state(1, "t")
		r.block(replicaAddr(int(before.Leader)))
		time.Sleep(time.Minute)
		if now := r.state(1, "t"); now.LeaderEpoch != before.LeaderEpoch+1 {
			r.t.Errorf("want one election after %+v, got %+v", before, now)
		}
		r.block("")
		r.Await("the preferred leader is back", func() bool { return r.state(1, "t").Leader == before.Leader })
	})
}

func TestUnreachableClientPortsThatAreNoFault(t *testing.T) {
	f := func(skip bool, suffix string) {
		withFirewall(t, 3, func(r firewalledRig) {
			before := r.Broker(1).Image().TableVersion("demotions")
			r.drop(func(from int, addr string) bool { return from != 0 && strings.HasSuffix(addr, suffix) })
			if time.Sleep(10 * time.Second); r.Broker(1).Image().TableVersion("demotions") != before {
				r.t.Errorf("a broker was demoted without a route to %s", suffix)
			}
		}, func(c *broker.Config, _ *broker.Env) { c.SkipClientProbes = skip })
	}

	f(false, ":7400") // the brokers have no route to the clients' network
	f(true, testcluster.Addr(2))
}

func TestDescribePrefersCurrentMetadata(t *testing.T) {
	withFirewall(t, 3, func(r firewalledRig) {
		ctx := r.t.Context()
		id, err := r.client.CreateTopic(ctx, client.TopicSpec{Name: "t"})
		r.ok(err)
		describe := func(want wire.Code, servers ...string) {
			if all, err := r.connect(servers...).DescribeTopics(ctx, "t"); err != nil || all[0].Code != want {
				r.t.Errorf("by way of %v: %+v, %v; want %v", servers, all, err, want)
			}
		}
		r.isolate(1)
		r.ok(r.connect(testcluster.Addr(2)).DeleteTopic(ctx, id))
		describe(wire.CodeUnknownTopic, testcluster.Addr(1))
		r.Kill(2)
		r.Kill(3)
		describe(wire.CodeOK, testcluster.Addr(1)) // better than nothing without a quorum
	})
}

func TestTrashIsConfirmedBeforeItIsFinal(t *testing.T) {
	withFirewall(t, 3, func(r firewalledRig) {
		ctx, c := r.t.Context(), r.connect(testcluster.Addr(2))
		id, err := c.CreateTopic(ctx, client.TopicSpec{Name: "t", Settings: []wire.Setting{{Key: "trash.period", Value: "1h"}}})
		r.ok(err)
		p, err := r.client.NewProducer(client.ProducerOptions{})
		r.ok(err)
		write := func(want wire.Code) {
			_, scheduled := p.Schedule(ctx, client.Record{Topic: "t"}, time.Now())
			if _, err := p.Produce(ctx, client.Record{Topic: "t"}); wire.CodeOf(err) != want || wire.CodeOf(scheduled) != want {
				r.t.Fatalf("produce: %v; schedule: %v; want %v", err, scheduled, want)
			}
		}
		write(wire.CodeOK)
		r.ok(c.DeleteTopic(ctx, id))
		time.Sleep(time.Second)
		write(wire.CodeTopicRecreated)

		r.isolate(1)
		r.ok(c.UndeleteTopic(ctx, "t"))
		var resp wire.ListOffsetsResponse
		r.ok(r.Call(1, &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: id, Epoch: wire.NoEpoch, Kind: wire.Earliest}}}, &resp))
		if code := resp.Results[0].Code; !code.Retriable() {
			r.t.Errorf("a broker that has missed the undelete responds with %v", code)
		}
	})
}

func TestClientLeavesABrokerThatCannotDial(t *testing.T) {
	withFirewall(t, 3, func(r firewalledRig) {
		r.drop(func(from int, _ string) bool { return from == 1 })
		time.Sleep(6 * time.Second)
		ctx, cancel := context.WithTimeout(r.t.Context(), 9*time.Second)
		defer cancel()
		_, err := r.connect(r.Addrs()...).CreateTopic(ctx, client.TopicSpec{Name: "t", Partitions: 1})
		r.ok(err)
	})
}
