package integration

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/client"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

func TestConsumerReadsInItsRack(t *testing.T) {
	testenv.Medium(t)
	for name, fault := range map[string]func(*testcluster.Cluster, int){"killed": (*testcluster.Cluster).Kill, "cut off": (*testcluster.Cluster).Isolate} {
		for _, partitions := range []int32{1, 32} { // without and with a fetch session
			t.Run(fmt.Sprint(name, partitions), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { readInRack(t, partitions, fault) })
			})
		}
	}
}

func readInRack(t *testing.T, partitions int32, fault func(*testcluster.Cluster, int)) {
	cluster := testcluster.Start(t, 3, func(c *broker.Config, _ *broker.Env) { c.Rack = fmt.Sprint(c.Node) })
	r := connectTo(t, cluster, cluster.Addrs()...)
	r.ok(cluster.Call(1, &wire.CreateTopicRequest{Request: wire.UUID{1}, Name: "t", Partitions: partitions, Replication: 3,
		Settings: []wire.Setting{{Key: "leader.rack", Value: "1"}, {Key: "replica.lag.time", Value: "1m"}}}, new(wire.CreateTopicResponse)))
	time.Sleep(time.Second)
	x, err := r.client.NewConsumer(client.ConsumerOptions{Rack: "3", ReadCommitted: true})
	r.ok(err)
	defer x.Close()
	for n := range partitions {
		r.ok(x.Assign(t.Context(), "t", n, client.Range{}))
	}
	roundTrip := func(limit time.Duration) {
		t.Helper()
		r.write("t", 0, 1)
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		if got, err := x.Poll(ctx); len(got) != 1 {
			t.Fatalf("%d records within %v: %v", len(got), limit, err)
		}
	}
	for _, idle := range []time.Duration{time.Second, 0, 12 * time.Second} {
		time.Sleep(idle)
		roundTrip(time.Millisecond)
	}
	for n := 1; n <= 3; n++ {
		if bytes := anonymous(t, cluster.Broker(n)).metric("teralog_fetch_bytes_total", ""); bytes > 0 != (n == 3) {
			t.Fatalf("node %d served %v bytes", n, bytes)
		}
	}
	fault(cluster, 3)
	roundTrip(5 * time.Second)
}

func TestFollowerAppliesACLsAndQuotas(t *testing.T) {
	withLogins(t, 3, func(ctx context.Context, s *secured) {
		id, err := s.admin.CreateTopic(ctx, client.TopicSpec{Name: "ordinary", Settings: []wire.Setting{{Key: "leader.rack", Value: "2"}, {Key: "quota.requests", Value: "1"}}})
		s.want(nil, err)
		p, err := s.admin.NewProducer(client.ProducerOptions{})
		s.want(nil, err)
		defer p.Close()
		_, err = p.Produce(ctx, client.Record{Topic: "ordinary"})
		s.want(nil, err)

		conn := s.aliceConn() // to node 1
		fetch := func() wire.Code {
			at, resp := wire.FetchPartition{Topic: id, Epoch: wire.NoEpoch, LastEpoch: wire.NoEpoch, MaxBytes: 1}, new(wire.FetchResponse)
			buf, err := conn.DoBuf(ctx, &wire.FetchRequest{Replica: wire.NoNode, Rack: "1", MaxBytes: 1, Partitions: []wire.FetchPartition{at}}, resp)
			if err != nil {
				return wire.CodeOf(err)
			}
			defer buf.Release()
			return resp.Partitions[0].Code
		}
		s.want(wire.CodeDenied, fetch())
		s.allow(wire.OpRead)
		time.Sleep(time.Second)
		s.want(wire.CodeOK, fetch())
		for range 20 {
			fetch()
		}
		s.want(wire.CodeQuota, fetch())
	})
}
