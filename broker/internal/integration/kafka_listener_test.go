package integration

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire/rpc"
)

// onCluster runs f in simulated time with a client of broker 1.
func onCluster(t *testing.T, nodes int, f func(*testcluster.Cluster, *kafkaClient), options ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.Start(t, nodes, append(options, withKafka)...)
		f(cluster, dialKafka(t, cluster, 1))
	})
}

func TestPipelinedWritesSurviveFailover(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		before := c.describe().Partitions[0]
		c = dialKafka(c.T, cluster, int(before.Leader))
		const n = 100
		for i := range int32(n) {
			c.sendBatch(-1, batch(i, "v"))
		}
		c.send(newest(protocol.APIVersions), &protocol.APIVersionsRequest{})
		for i := range n {
			c.expectAck(protocol.OK, i)
		}
		receive[protocol.APIVersionsResponse](c, newest(protocol.APIVersions))

		c = dialKafka(c.T, cluster, int(before.Leader)%3+1)
		c.produce(batch(n, "v"), protocol.NotLeaderOrFollower, -1)
		cluster.Kill(int(before.Leader))
		time.Sleep(5 * time.Second)
		after := c.describe().Partitions[0]
		c.expect(after.Offline, []int32{before.Leader})
		c = dialKafka(c.T, cluster, int(after.Leader))
		c.produce(batch(n-1, "v"), protocol.OK, n-1) // a retry
		for epoch, want := range map[int32]protocol.EpochResult{
			before.LeaderEpoch: {Code: protocol.FencedLeaderEpoch, Epoch: -1, End: -1},
			after.LeaderEpoch:  {Epoch: before.LeaderEpoch, End: n},
		} {
			req := &protocol.OffsetForLeaderEpochRequest{Topics: inTopic(protocol.EpochQuery{LeaderEpoch: epoch, Epoch: before.LeaderEpoch})}
			c.expect(call[protocol.OffsetForLeaderEpochResponse](c, protocol.OffsetForLeaderEpoch, req).Topics[0].Partitions[0], want)
		}
		c.expect(c.fetch(0).Records, n*len(batch(0, "v")))
		c.expect(c.fetch(n+1).Code, protocol.OffsetOutOfRange)
	})
}

func TestUnknownProducerStartsAnywhereButInOrder(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.produce(batch(50, "a"), protocol.UnknownTopicOrPartition, -1)
		c.create()
		c.produce(batch(51, "b"), protocol.OutOfOrderSequenceNumber, -1) // must not overtake
		c.produce(batch(50, "a"), protocol.OK, 0)
		c.produce(batch(51, "b"), protocol.OK, 1)
		c.produce(batch(51, "other"), protocol.InvalidRecord, -1)
		c.produce(batch(49, "never stored"), protocol.OutOfOrderSequenceNumber, -1)
	})
}

func TestProduceRefusals(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.create("max.message.bytes", "2000")
		fits := strings.Repeat("x", 1930)
		c.expect(len(batch(0, fits)), 2000)
		c.produce(batch(0, fits+"x"), protocol.MessageTooLarge, -1)
		c.produce(nil, protocol.InvalidRecord, -1)
		c.produce(append(batch(0, "a"), batch(1, "b")...), protocol.InvalidRecord, -1)
		damaged := batch(0, "a")
		damaged[len(damaged)-2]++
		c.produce(damaged, protocol.CorruptMessage, -1)
		c.sendBatch(2, batch(0, "a"))
		c.expectAck(protocol.InvalidRequiredAcks, -1)

		c.sendBatch(0, batch(0, fits))
		c.received++ // acks=0 has no response
		c.expect(c.fetch(0).Records, 2000)
		c.sendBatch(0, damaged)
		c.expectClosed()
	})
}

func TestUnsupportedRequests(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.send(protocol.Header{Key: protocol.APIVersions, Version: 5}, &protocol.APIVersionsRequest{})
		resp := receive[protocol.APIVersionsResponse](c, protocol.Header{Key: protocol.APIVersions})
		c.expect(resp.Code, protocol.UnsupportedVersion)
		c.expect(resp.APIs, []protocol.VersionRange{{Key: protocol.APIVersions, Max: 4}})
		c.expect(call[protocol.APIVersionsResponse](c, protocol.APIVersions, &protocol.APIVersionsRequest{}).Code, protocol.OK)
		for _, h := range []protocol.Header{{Key: 68}, {Key: protocol.Fetch, Version: 13}, newest(protocol.Fetch)} {
			c = dialKafka(c.T, cluster, 1)
			c.send(h, &struct{}{})
			c.expectClosed()
		}
		c = dialKafka(c.T, cluster, 1)
		c.conn.Write([]byte("GET / HTTP/1.1\r\n"))
		c.expectClosed()
	})
}

func TestSettings(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		for name, value := range map[string]string{"compression.type": "brotli", "retention.ms": "-2", "no.such": "1"} {
			if r := c.create(name, value); r.Code != protocol.InvalidConfig || !strings.Contains(r.Message, name) {
				c.Errorf("%s=%s: %+v", name, value, r)
			}
		}
		created := c.create("flush", "sync", "retention.ms", "-1", "preallocate", "true", "compression.type", "producer")
		replace := func(configs []protocol.Config) {
			c.Helper()
			req := &protocol.AlterConfigsRequest[protocol.Config]{Resources: []protocol.ConfigResource[protocol.Config]{{Type: 2, Name: "t", Configs: configs}}}
			c.expect(call[protocol.AlterConfigsResponse](c, protocol.AlterConfigs, req).Results[0].Message, "")
		}
		want := cluster.Broker(1).Image().Topic("t").Config
		var all []protocol.Config
		for _, e := range created.Configs {
			all = append(all, protocol.Config{Name: e.Name, Value: &e.Value})
		}
		replace(all) // tools write back what they read
		c.expect(cluster.Broker(1).Image().Topic("t").Config.Settings(), want.Settings())
		replace(nil)
		want.RetentionAge, want.SegmentAge = 7*24*time.Hour, 42*time.Hour
		c.expect(cluster.Broker(1).Image().Topic("t").Config.Settings(), want.Settings())
	})
}

func TestAutoCreation(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.expect(c.describe().Code, protocol.UnknownTopicOrPartition)
	})
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		first := c.describe()
		c.expect(len(first.Partitions), 4)
		byID := &protocol.DeleteTopicsRequest{Topics: []protocol.TopicRef{{ID: first.ID}}}
		c.expect(call[protocol.DeleteTopicsResponse](c, protocol.DeleteTopics, byID).Topics[0].Code, protocol.OK)
		c.expect(c.describe().Code, protocol.OK)
		c.expect(call[protocol.DeleteTopicsResponse](c, protocol.DeleteTopics, byID).Topics[0].Code, protocol.UnknownTopicID)
	}, func(c *broker.Config, _ *broker.Env) { c.KafkaAutoCreate, c.KafkaPartitions = true, 4 })
}

func TestQuotaSlowsClientsDown(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.create()
		start := time.Now()
		for i := range 50 {
			c.produce(batch(int32(i), "v"), protocol.OK, i)
		}
		c.expect(time.Since(start).Round(time.Second), 4*time.Second)
	}, func(c *broker.Config, _ *broker.Env) { c.Connection.Requests = 10 })
}

func TestStopDoesNotWaitForIdleClients(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		dialKafka(c.T, cluster, 1) // an idle connection
		c.send(newest(protocol.Fetch), fetchFrom(0))
		time.Sleep(time.Second)
		start := time.Now()
		cluster.Stop(1)
		c.expect(time.Since(start) < 5*time.Second, true)
	})
}

func TestNativeClientAtTheKafkaPort(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		_, err := rpc.Dial(c.Context(), cluster.Net, kafkaAddr(1), rpc.DialOptions{})
		c.expect(strings.Contains(fmt.Sprint(err), "a Kafka or HTTP port"), true)
	})
}
