package integration

import (
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
)

func TestPausedReadersDelayNoOtherClient(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		value := strings.Repeat("v", 900_000)
		size := len(batch(0, value))
		c.produce(batch(0, value), protocol.OK, 0)
		var paused []*kafkaClient
		for range 50 {
			reader := dialKafka(c.T, cluster, 1)
			reader.send(newest(protocol.Fetch), fetchFrom(0))
			paused = append(paused, reader)
		}
		synctest.Wait()
		began := time.Now()
		c.produce(batch(1, value), protocol.OK, 1)
		c.expect(c.fetch(1).Records, size)
		if took := time.Since(began); took > time.Second {
			t.Errorf("a write and a read took %v", took)
		}
		for _, reader := range paused {
			c.expect(receive[protocol.FetchResponse](reader, newest(protocol.Fetch)).Topics[0].Partitions[0].Records, size)
		}
	}, func(c *broker.Config, _ *broker.Env) { c.Memory, c.ConnMemory = 32<<20, 32<<20 })
}

func TestOnlyAStalledTransferTimesOut(t *testing.T) {
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		c.create()
		c.conn = testenv.SlowConn{Conn: c.conn}
		records := batch(0, strings.Repeat("v", 60*testenv.SlowBytesPerSecond))
		c.produce(records, protocol.OK, 0)
		c.expect(c.fetch(0).Records, len(records))

		c.send(newest(protocol.Fetch), fetchFrom(0))
		time.Sleep(61 * time.Second)
		c.expectClosed()
	})
}

func TestStalledLargeRequestsDelayNoOtherClient(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.create()
		part := make([]byte, 3<<20)
		binary.BigEndian.PutUint32(part, 16<<20)
		for range 2 {
			go dialKafka(c.T, cluster, 1).conn.Write(part)
			synctest.Wait()
		}
		began := time.Now()
		c.produce(batch(0, strings.Repeat("v", 900_000)), protocol.OK, 0)
		if took := time.Since(began); took > time.Second {
			t.Errorf("a write took %v", took)
		}
	}, func(c *broker.Config, _ *broker.Env) { c.Memory, c.ConnMemory = 32<<20, 32<<20 })
}

// Each partition in an unread response may keep a segment open.
func TestOneResponseHoldsAShareOfTheOpenFiles(t *testing.T) {
	const partitions, share = 20, 16
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		create := &protocol.CreateTopicsRequest{Topics: []protocol.NewTopic{{Name: "t", Partitions: partitions, Replicas: 1}}}
		call[protocol.CreateTopicsResponse](c, protocol.CreateTopics, create)
		var writes []protocol.ProducePartition
		var reads []protocol.FetchPartition
		for n := range int32(partitions) {
			writes = append(writes, protocol.ProducePartition{Partition: n, Records: batch(0, "v")})
			reads = append(reads, protocol.FetchPartition{Partition: n, LeaderEpoch: -1, MaxBytes: 1 << 20})
		}
		call[protocol.ProduceResponse](c, protocol.Produce, &protocol.ProduceRequest{Acks: -1, Topics: inTopic(writes...)})
		req := fetchFrom(0)
		req.Topics[0].Partitions = reads
		for _, want := range []int{share, partitions - share} {
			served := 0
			for _, r := range c.fetchIn(kafkaJS, req).Topics[0].Partitions {
				if r.Records > 0 {
					served++
					reads[r.Partition].Offset++
				}
			}
			c.expect(served, want)
		}
	}, func(_ *broker.Config, env *broker.Env) { env.MaxFiles = 256 })
}
