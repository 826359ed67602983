package integration

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/raft"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A clusterRig is a running cluster and a client of it.
type clusterRig struct {
	*testcluster.Cluster
	t      *testing.T
	client *client.Client
}

func connectTo(t *testing.T, c *testcluster.Cluster, servers ...string) clusterRig {
	r := clusterRig{Cluster: c, t: t}
	var err error
	r.client, err = client.New(client.Options{Servers: servers, Dialer: c.Net})
	r.ok(err)
	t.Cleanup(func() { r.client.Close() })
	return r
}

func withCluster(t *testing.T, n int, f func(clusterRig), options ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.Start(t, n, options...)
		f(connectTo(t, c, c.Addrs()...))
	})
}

func (r clusterRig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r clusterRig) create(name string, partitions int32, replicas int16) wire.TopicID {
	r.t.Helper()
	id, err := r.client.CreateTopic(r.t.Context(), client.TopicSpec{Name: name, Partitions: partitions, Replication: replicas})
	r.ok(err)
	return id
}

// write produces the numbers from..to-1 to a topic, one each 10 ms, and returns
// the longest wait for an acknowledgement.
func (r clusterRig) write(topic string, from, to int) (longest time.Duration) {
	p, err := r.client.NewProducer(client.ProducerOptions{})
	for i := from; i < to && err == nil; i++ {
		start := time.Now()
		_, err = p.Produce(r.t.Context(), client.Record{Topic: topic, Key: []byte("k"), Value: []byte(strconv.Itoa(i))})
		longest = max(longest, time.Since(start))
		time.Sleep(10 * time.Millisecond)
	}
	if err = cmp.Or(err, p.Close()); err != nil {
		r.t.Error(err)
	}
	return longest
}

// expect checks that a topic holds the numbers below n, in order.
func (r clusterRig) expect(topic string, n int) {
	r.t.Helper()
	ctx, cancel := context.WithTimeout(r.t.Context(), time.Minute)
	defer cancel()
	x, err := r.client.NewConsumer(client.ConsumerOptions{})
	r.ok(err)
	defer x.Close()
	r.ok(x.AssignTopic(ctx, topic, client.Range{From: client.Start(), To: client.End()}))
	for next := 0; ; {
		messages, err := x.Poll(ctx)
		if errors.Is(err, client.ErrEnd) && next == n {
			return
		} else if err != nil {
			r.t.Fatalf("%s: after %d of %d records: %v", topic, next, n, err)
		}
		for _, m := range messages {
			if string(m.Value) != strconv.Itoa(next) {
				r.t.Fatalf("%s: record %d is %q", topic, next, m.Value)
			}
			next++
		}
	}
}

// state returns the first partition of a topic as broker n knows it.
func (r clusterRig) state(n int, topic string) *coord.Partition {
	return r.Broker(n).Image().Topic(topic).States[0]
}

func (r clusterRig) awaitISR(n int, topic string, size int) {
	r.t.Helper()
	r.Await("the ISR has its size", func() bool { return len(r.state(n, topic).ISR) == size })
}

func TestRollingRestarts(t *testing.T) {
	f := func(end func(*testcluster.Cluster, int), limit time.Duration) {
		withCluster(t, 3, func(r clusterRig) {
			id := r.create("t", 1, 3)
			for n := 1; n <= 3; n++ {
				r.ok(r.client.TransferLeader(r.t.Context(), wire.PartitionID{Topic: id}, wire.NodeID(n)))
				stall := make(chan time.Duration)
				go func() { stall <- r.write("t", 20*(n-1), 20*n) }()
				time.Sleep(150 * time.Millisecond)
				end(r.Cluster, n)
				if d := <-stall; d > limit {
					r.t.Errorf("writes stalled for %v without node %d", d, n)
				}
				r.Restart(n)
				r.awaitISR(n, "t", 3)
			}
			r.expect("t", 60)
		})
	}

	f((*testcluster.Cluster).Kill, time.Second)
	f((*testcluster.Cluster).Stop, 100*time.Millisecond)
}

func TestWipedVotersRejoin(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.create("t", 1, 3)
		r.write("t", 0, 10)
		for n := 1; n <= 3; n++ {
			r.Kill(n)
			r.Wipe(n)
			r.Restart(n)
			r.awaitISR(n, "t", 3)
			self := raft.Peer{ID: raft.NodeID(n), Incarnation: raft.UUID(r.Broker(n).Image().Broker(wire.NodeID(n)).Dirs[0].ID)}
			r.Await("it votes again", func() bool {
				m := r.Broker(n).Quorum().Members
				return len(m.Voters) == 3 && len(m.Outgoing) == 0 && slices.Contains(m.Voters, self)
			})
		}
		r.expect("t", 10)
	})
}

func TestJoinedVotersRestartWithoutTheirSeed(t *testing.T) {
	withCluster(t, 1, func(r clusterRig) {
		r.Join()
		r.Join()
		r.create("t", 1, 3)
		r.write("t", 0, 5)
		r.Await("there are three voters", func() bool {
			m := r.Broker(3).Quorum().Members
			return len(m.Voters) == 3 && len(m.Outgoing) == 0
		})
		for n := 1; n <= 3; n++ {
			r.Kill(n)
		}
		r.Restart(2, 3)
		connectTo(r.t, r.Cluster, testcluster.Addr(3)).expect("t", 5)
	})
}

func TestJoinMistakes(t *testing.T) {
	f := func(want string, mistake func(*broker.Config)) {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3, func(c *broker.Config, _ *broker.Env) {
				if c.Peers = nil; c.Node > 1 {
					c.Join = testcluster.PeerAddr(1)
				}
				if c.Node == 3 {
					mistake(c)
				}
			})
			c.Restart(1, 2)
			before := c.Broker(1).Image().Broker(2).Epoch
			if err := c.TryRestart(3); !strings.Contains(fmt.Sprint(err), want) || c.Broker(1).Image().Broker(2).Epoch != before {
				t.Fatalf("got %v, want %q and node 2 undisturbed", err, want)
			}
		})
	}

	f("serves clients", func(c *broker.Config) { c.Join = testcluster.Addr(1) })
	f("is node 1 too", func(c *broker.Config) { c.Node = 1 })
	f("node 2 is already running", func(c *broker.Config) { c.Node = 2 })
}

func TestAnyBrokerDescribesAllPartitions(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		r.create("t", 1, 1)
		r.write("t", 0, 3)
		leader := int(r.state(1, "t").Leader)
		describe := func() wire.PartitionDescription {
			var resp wire.DescribeTopicsResponse
			r.ok(r.Call(leader%3+1, &wire.DescribeTopicsRequest{}, &resp))
			return resp.Topics[0].Partitions[0]
		}
		if d := describe(); d.Code != wire.CodeOK || d.Committed != 3 || d.Bytes <= 0 {
			r.t.Fatalf("%+v", d)
		}
		r.Kill(leader)
		for range 2 { // before and after it is fenced
			if d := describe(); d.Code == wire.CodeOK || d.Committed != -1 || d.Bytes != -1 {
				r.t.Fatalf("%+v", d)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestStaleBrokerDeniesNoTopic(t *testing.T) {
	withCluster(t, 3, func(r clusterRig) {
		controller := int(r.Broker(1).Quorum().Leader.ID)
		stale := controller%3 + 1
		r.Net.Stall(testcluster.PeerAddr(stale), true)
		id := connectTo(r.t, r.Cluster, testcluster.Addr(controller)).create("t", 1, 2)
		lookUp := func(id wire.TopicID) wire.Code {
			var resp wire.ListOffsetsResponse
			r.ok(r.Call(stale, &wire.ListOffsetsRequest{Queries: []wire.OffsetQuery{{Topic: id, Epoch: wire.NoEpoch, Kind: wire.Latest}}}, &resp))
			return resp.Results[0].Code
		}
		if code := lookUp(id); code != wire.CodeNotLeader {
			r.t.Errorf("by id: %v", code)
		}
		var resp wire.MetadataResponse
		if err := r.Call(stale, &wire.MetadataRequest{Topics: []string{"t"}}, &resp); !wire.CodeOf(err).Retriable() && (err != nil || resp.Topics[0].ID != id) {
			r.t.Errorf("by name: %v, %+v", err, resp.Topics)
		}
		r.Net.Stall(testcluster.PeerAddr(stale), false)
		r.Await("an id of no topic is refused for good", func() bool { return lookUp(id+1) == wire.CodeTopicRecreated })
	})
}

func TestReplicaListener(t *testing.T) {
	addr := func(n wire.NodeID) string { return fmt.Sprintf("node%d:7402", n) }
	withCluster(t, 3, func(r clusterRig) {
		r.create("t", 1, 3)
		r.write("t", 0, 3)
		leader := r.state(1, "t").Leader
		r.Net.Stall(addr(leader), true)
		r.write("t", 3, 6)
		if r.state(1, "t").Leader == leader || r.Broker(1).Image().Broker(leader).Fenced {
			r.t.Fatal("a stalled replica listener must move leadership, and leave heartbeats alone")
		}
		r.expect("t", 6)
	}, func(c *broker.Config, _ *broker.Env) { c.ReplicaListen = addr(c.Node) })
}

func TestBadDirectoryMovesLeadership(t *testing.T) {
	f := func(fault func(healed <-chan struct{}) error) {
		withCluster(t, 3, func(r clusterRig) {
			settings := []wire.Setting{{Key: "flush", Value: "sync"}}
			_, err := r.client.CreateTopic(r.t.Context(), client.TopicSpec{Name: "t", Settings: settings})
			r.ok(err)
			r.write("t", 0, 3)
			leader := int(r.state(1, "t").Leader)
			dir := r.Broker(leader).Set().Partitions()[0].Dir().Path()
			r.Disk(leader).BeforeOp(func(op vfs.Op) error {
				if op.Kind == vfs.OpSync && strings.Contains(op.Name, dir+"/") {
					return fault(r.t.Context().Done())
				}
				return nil
			})
			if stall := r.write("t", 3, 6); stall > 8*time.Second {
				r.t.Errorf("writes stalled for %v", stall)
			}
			r.expect("t", 6)
		}, func(c *broker.Config, _ *broker.Env) { c.MetadataDir, c.DataDirs = "meta", []string{"disk1", "disk2"} })
	}

	f(func(<-chan struct{}) error { return syscall.EIO })
	f(func(healed <-chan struct{}) error { <-healed; return nil })
}
