package kafka_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
)

func TestPausedReadersDelayNoOtherClient(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *client) {
		c.create()
		value := strings.Repeat("v", 900_000)
		size := len(batch(0, value))
		c.produce(batch(0, value), protocol.OK, 0)
		var paused []*client
		for range 50 {
			reader := dial(c.T, cluster, 1)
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
	onCluster(t, 1, func(_ *testcluster.Cluster, c *client) {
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
