package integration

import (
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
)

const smallMemory = 32 << 20

func withSmallMemory(c *broker.Config, _ *broker.Env) {
	c.Memory, c.ConnMemory = smallMemory, smallMemory
}

// refusedProduce names a topic that does not exist so many times, with so many partitions each.
func refusedProduce(name string, topics, partitions int) *protocol.ProduceRequest {
	req := &protocol.ProduceRequest{Acks: 1, Topics: make([]protocol.Topic[protocol.ProducePartition], topics)}
	for i := range req.Topics {
		req.Topics[i].Name = name
		req.Topics[i].Partitions = make([]protocol.ProducePartition, partitions)
	}
	return req
}

func reachableBytes() int64 {
	runtime.GC()
	runtime.GC() // empties sync.Pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestUnreadProduceResultsStayWithinMemory(t *testing.T) {
	testenv.Medium(t)
	long := strings.Repeat("u", wire.MaxName)
	for _, test := range []struct {
		name              string
		clients, requests int
		req               *protocol.ProduceRequest
	}{
		{"largest request", 1, 1, refusedProduce(long, 1, protocol.MaxElements-1)},
		{"many clients", 6, 1, refusedProduce(long, 1, 17_000)},
		{"many requests", 3, 40, refusedProduce(long, 1, 1000)},
		{"escaped name", 1, 1, refusedProduce(strings.Repeat("\x01", wire.MaxName), 1, 22_000)},
		{"long names", 12, 1, refusedProduce(strings.Repeat("u", 30_000), 70, 0)},
	} {
		t.Run(test.name, func(t *testing.T) {
			onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
				c.create()
				var e protocol.Encoder
				e.Request(newest(protocol.Produce), test.req)
				before := reachableBytes()
				for range test.clients {
					conn := dialKafka(c.T, cluster, 1).conn
					defer conn.Close()
					conn.SetWriteDeadline(time.Now().Add(100 * time.Millisecond))
					for range test.requests {
						conn.Write(e.Bytes)
					}
					time.Sleep(100 * time.Millisecond)
				}
				want := smallMemory + int64(test.clients)<<20
				if got := reachableBytes() - before; got > want {
					c.Errorf("got %d MiB in use, want at most %d", got>>20, want>>20)
				}
				c.produce(batch(0, strings.Repeat("v", 900_000)), protocol.OK, 0)
			}, withSmallMemory)
		})
	}
}

func TestProduceResultsReturnTheirMemory(t *testing.T) {
	const partitions = 20_000 // two such requests do not fit
	header, req := newest(protocol.Produce), refusedProduce("unknown", 1, partitions)
	read := func(c *kafkaClient) {
		c.expect(len(receive[protocol.ProduceResponse](c, header).Topics[0].Partitions), partitions)
	}
	for name, end := range map[string]func(*kafkaClient){
		"read":   read,
		"closed": func(c *kafkaClient) { c.conn.Close() },
	} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, 1, func(cluster *testcluster.Cluster, first *kafkaClient) {
				second := dialKafka(first.T, cluster, 1)
				for _, c := range []*kafkaClient{first, second} {
					c.send(header, req)
					time.Sleep(time.Second)
				}
				end(first)
				read(second)
			}, withSmallMemory)
		})
	}
}

// The client may have repeated the request on another connection.
func TestProduceIsDroppedIfItsClientLeftDuringItsWait(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.createOn(cluster, []wire.NodeID{1})
		time.Sleep(time.Second)
		req := refusedProduce("unknown", 1, 1)
		req.Topics = append(req.Topics, inTopic(protocol.ProducePartition{Records: batch(0, "v")})...)
		cluster.Kill(2) // looking for the unknown topic waits for a majority
		cluster.Kill(3)
		c.send(newest(protocol.Produce), req)
		synctest.Wait()
		c.conn.Close()
		cluster.Restart(2, 3)
		time.Sleep(10 * time.Second)
		c.expect(dialKafka(c.T, cluster, 1).listOffset(-1).Offset, 0)
	})
}
