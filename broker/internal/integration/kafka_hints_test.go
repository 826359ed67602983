package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/wire"
)

// Slow links keep the old leader draining, so that a write meets the time without a successor.
func TestKafkaHintAwaitsTheSuccessor(t *testing.T) {
	f := func(name string, handOver func(*adminRig, wire.PartitionStatus)) {
		t.Run(name, func(t *testing.T) {
			var links firewall
			withAdminRig(t, 3, func(r *adminRig) {
				dialKafka(r.t, r.Cluster, 1).create()
				r.settle(3)
				p := r.partitions("t")[0]
				c := dialKafka(r.t, r.Cluster, int(p.Leader))
				c.produce(batch(0, "a"), protocol.OK, 0)
				links.rate.Store(1 << 20)
				c.sendBatch(1, batch(1, strings.Repeat("b", 700<<10)))
				c.expectAck(protocol.OK, 1)
				done := make(chan struct{})
				defer func() { <-done }()
				go func() {
					defer close(done)
					handOver(r, p)
				}()
				time.Sleep(50 * time.Millisecond)

				refused := func(c *kafkaClient) (*protocol.ProduceResponse, time.Duration) {
					began := time.Now()
					c.sendBatch(-1, batch(2, "c"))
					resp := receive[protocol.ProduceResponse](c, newest(protocol.Produce))
					c.expect(resp.Topics[0].Partitions[0].Code, protocol.NotLeaderOrFollower)
					return resp, time.Since(began).Truncate(50 * time.Millisecond)
				}
				resp, took := refused(c)
				c.expect([]any{resp.Endpoints, took}, "[[] 250ms]")
				_, took = refused(c)
				c.expect(took, "0s") // a stuck transfer delays a connection only once
				for resp.Endpoints == nil {
					resp, took = refused(dialKafka(r.t, r.Cluster, int(p.Leader)))
					c.expect(resp.Endpoints != nil || took == 250*time.Millisecond, true)
				}
				hint, e := resp.Topics[0].Partitions[0].Leader, resp.Endpoints[0]
				c.expect(hint.Epoch > int32(p.Epoch), true)
				c.expect(fmt.Sprintf("%s:%d", e.Host, e.Port), kafkaAddr(int(hint.Node)))
				c.expect(c.fetch(0).Leader, hint)
				next := dialKafka(r.t, r.Cluster, int(hint.Node))
				next.sendBatch(1, batch(2, "c"))
				next.expectAck(protocol.OK, 2)
			}, withKafka, links.install)
		})
	}

	f("drain", func(r *adminRig, p wire.PartitionStatus) {
		r.Call(int(p.Leader), &wire.AlterClusterRequest{Action: wire.ClusterDrain, Node: p.Leader}, new(wire.AlterClusterResponse))
	})
	f("shutdown", func(r *adminRig, p wire.PartitionStatus) { r.Stop(int(p.Leader)) })
}
