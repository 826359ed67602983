package integration

import (
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestKafkaTrafficFeedsTheCommonMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		addr := func(node wire.NodeID) string { return fmt.Sprintf("node%d:9092", node) }
		cluster := testcluster.Start(t, 3, func(c *broker.Config, _ *broker.Env) { c.KafkaListen = addr(c.Node) })
		send := func(node wire.NodeID, times int, key protocol.Key, req any) {
			conn, err := cluster.Net.DialContext(t.Context(), "tcp", addr(node))
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
			go io.Copy(io.Discard, conn)
			var e protocol.Encoder
			e.Request(protocol.Header{Key: key, Version: min(protocol.APIs[key].MaxVersion, 12)}, req)
			for range times {
				conn.Write(e.Bytes)
				time.Sleep(300 * time.Millisecond)
			}
		}
		send(1, 1, protocol.CreateTopics, &protocol.CreateTopicsRequest{Topics: []protocol.NewTopic{{Name: "t", Partitions: 1, Replicas: 3}}})
		leader := cluster.Broker(1).Image().Topic("t").States[0].Leader
		cluster.Net.SetDelay(5 * time.Millisecond)

		builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic})
		builder.AddValues(1, [][]byte{{1}, {2}, {3}})
		buf, _ := builder.Build()
		records := append(wire.Batch(buf.B).AppendKafkaHeader(nil), buf.B[wire.HeaderSize:]...)
		send(leader, 14, protocol.Produce, &protocol.ProduceRequest{Acks: -1,
			Topics: []protocol.Topic[protocol.ProducePartition]{{Name: "t", Partitions: []protocol.ProducePartition{{Records: records}}}}})
		send(leader, 7, protocol.Fetch, &protocol.FetchRequest{MaxWaitMillis: 100, MinBytes: 1 << 20, MaxBytes: 1 << 20,
			Topics: []protocol.FetchTopic[protocol.FetchPartition]{{Name: "t", Partitions: []protocol.FetchPartition{{LeaderEpoch: -1, Offset: 32, MaxBytes: 1 << 20}}}}})

		f := func(node wire.NodeID, name, labels string, want float64) {
			t.Helper()
			if got := anonymous(t, cluster.Broker(int(node))).metric("teralog_"+name, labels); got != want {
				t.Errorf("%s{%s} is %v, want %v", name, labels, got, want)
			}
		}
		f(leader, "requests_total", `api="Produce"`, 14)
		f(leader, "request_seconds_count", `api="Produce"`, 2)
		f(leader, "request_seconds_count", `api="Fetch"`, 1)
		f(leader, "request_seconds_sum", `api="Fetch"`, 0) // without the wait for records
		f(leader, "stage_seconds_count", `stage="verify"`, 2)
		f(leader, "stage_seconds_count", `stage="replication"`, 2)
		f(leader, "handover_seconds_count", `topic="t"`, 1)
		f(leader, "fetch_records_total", "", 7*10)
		f(leader%3+1, "replication_received_records_total", "", 14*3)
		if took := anonymous(t, cluster.Broker(int(leader))).metric("teralog_request_seconds_sum", `api="Produce"`); took < 0.02 {
			t.Errorf("two writes took %v s, less than their round trips to the followers", took)
		}
	})
}
