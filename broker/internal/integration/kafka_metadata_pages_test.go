package integration

import (
	"fmt"
	"testing"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestTopicPages(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		for name, partitions := range map[string]int32{"a": 3, "b": 1, "c": 1} {
			c.expect(cluster.Call(1, &wire.CreateTopicRequest{Name: name, Partitions: partitions}, new(wire.CreateTopicResponse)), nil)
		}
		req := &protocol.DescribeTopicPartitionsRequest{MaxPartitions: 2}
		for _, want := range []string{"[a0 a1] {a 2}", "[a2 b0] {c 0}", "[c0] { 0}"} {
			var got []string
			resp := call[protocol.DescribeTopicPartitionsResponse](c, protocol.DescribeTopicPartitions, req)
			for _, topic := range resp.Topics {
				for _, p := range topic.Partitions {
					got = append(got, fmt.Sprint(topic.Name, p.Partition))
				}
			}
			c.expect(fmt.Sprint(got, resp.Next), want)
			req.From = resp.Next
		}
	})
}
