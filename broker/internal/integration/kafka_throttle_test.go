package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func withByteQuota(c *broker.Config, _ *broker.Env) { c.Tenant.Bytes = 1000 }

// worth returns a batch that costs about that many seconds of withByteQuota.
func worth(sequence, seconds int) []byte {
	return batch(int32(sequence), strings.Repeat("x", 1000*seconds-130))
}

func TestThrottlingFollowsTheResponse(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		start := time.Now()
		for i := range 8 {
			c = dialKafka(c.T, cluster, 1)
			c.sendBatch(-1, worth(i, 14))
			resp := receive[protocol.ProduceResponse](c, newest(protocol.Produce))
			c.expect(resp.Topics[0].Partitions[0].BaseOffset, i)
			c.expect((resp.ThrottleMillis+500)/1000, 14*(i+1)-1)
		}
		c.expect(time.Since(start) < time.Second, true)
		c.produce(batch(8, "v"), protocol.OK, 8)
		c.expect(time.Since(start).Round(time.Second), 111*time.Second)
		c.expect(call[protocol.FetchResponse](c, protocol.Fetch, fetchFrom(0)).ThrottleMillis > 13_000, true)
	}, withByteQuota)
}

func TestRaisedQuotaEndsAPause(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.expect(c.setQuota(protocol.QuotaOp{Key: wire.ProduceRate, Value: 1000}, slowClient), protocol.OK)
		slow, h := dialKafka(c.T, cluster, 1), protocol.Header{Key: protocol.Produce, Version: 9, ClientID: "slow"}
		produce := func(records []byte) int32 {
			slow.send(h, &protocol.ProduceRequest{Acks: 1, Topics: inTopic(protocol.ProducePartition{Records: records})})
			return receive[protocol.ProduceResponse](slow, h).ThrottleMillis
		}
		c.expect(produce(worth(0, 100)) > 90_000, true)
		start := time.Now()
		c.expect(c.setQuota(protocol.QuotaOp{Key: wire.ProduceRate, Remove: true}, slowClient), protocol.OK)
		c.expect(produce(batch(1, "v")), 0)
		c.expect(time.Since(start) < 3*time.Second, true)
	})
}

func TestAbandonedWritesAreNotStored(t *testing.T) {
	for acks, stored := range map[int16]int{-1: 1, 1: 1, 0: 2} {
		onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
			c.create()
			c.produce(worth(0, 100), protocol.OK, 0)
			c.send(newest(protocol.DeleteTopics), &protocol.DeleteTopicsRequest{Topics: []protocol.TopicRef{{Name: "t"}}})
			c.sendBatch(acks, batch(1, "v"))
			time.Sleep(30 * time.Second)
			c.conn.Close()
			time.Sleep(80 * time.Second)
			c.expect(dialKafka(c.T, cluster, 1).fetch(0).HighWatermark, stored)
		}, withByteQuota)
	}
}

// A socket whose FIN is stuck behind unsent data shows that it is closed only
// when it receives something.
func TestPausedProducerIsProbed(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.produce(worth(0, 10), protocol.OK, 0)
		c.sendBatch(-1, batch(1, "v"))
		c.conn.Read(make([]byte, 1))
		c.conn.Close()
		time.Sleep(time.Second)
		c.expect(dialKafka(c.T, cluster, 1).fetch(0).HighWatermark, 1)
	}, withByteQuota)
}

func TestReconnectingDoesNotEscapeAQuota(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.produce(worth(0, 310), protocol.OK, 0)
		dialKafka(c.T, cluster, 1).produce(worth(1, 100), protocol.NotEnoughReplicas, -1)
		c.expect(dialKafka(c.T, cluster, 1).fetch(0).Records, 0)
		time.Sleep(10 * time.Second)
		dialKafka(c.T, cluster, 1).produce(worth(1, 100), protocol.OK, 1)
	}, withByteQuota)
}

func TestNativeClientsShareAQuota(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		for range 3 {
			greedy := dialKafka(c.T, cluster, 1)
			for range 20 {
				greedy.sendBatch(-1, worth(0, 2))
			}
			time.Sleep(300 * time.Millisecond)
		}
		for range 4 {
			refusal, ok := cluster.Call(1, new(wire.FetchRequest), new(wire.FetchResponse)).(*wire.Error)
			if !ok || refusal.Code != wire.CodeQuota {
				return
			}
			time.Sleep(refusal.RetryAfter + time.Millisecond)
		}
		c.Fatal("the quota never leaves its debt")
	}, withByteQuota)
}

func TestNewPartitionsWaitForTheCreateRate(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		start := time.Now()
		topics := []protocol.NewTopic{{Name: "u", Partitions: 5, Replicas: 1}, {Name: "t", Partitions: 5, Replicas: 1}}
		create := &protocol.CreateTopicsRequest{Topics: topics}
		c.expect(call[protocol.CreateTopicsResponse](c, protocol.CreateTopics, create).Topics[1].Code, protocol.OK)
		grow := &protocol.CreatePartitionsRequest{Topics: []protocol.TopicGrowth{{Name: "t", Total: 6}}}
		call[protocol.CreatePartitionsResponse](c, protocol.CreatePartitions, grow)
		c.expect(len(c.describe().Partitions), 6)
		if got := time.Since(start); got < 8*time.Second {
			c.Errorf("got 11 partitions in %v, want 8s or more", got)
		}
	}, func(c *broker.Config, _ *broker.Env) { c.CreateRate = 1 })
}
