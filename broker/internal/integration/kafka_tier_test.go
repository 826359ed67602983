package integration

import (
	"strings"
	"testing"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

func TestTieredTopic(t *testing.T) {
	store := vfs.NewMemFS(1)
	withStore := func(c *broker.Config, env *broker.Env) { c.TierURL, env.TierFS = "file:///tier", store }
	onCluster(t, 1, func(_ *testcluster.Cluster, c *kafkaClient) {
		// The earliest, the earliest local, the latest tiered, and the next to upload.
		offsets := func() (all []int64) {
			for _, when := range []int64{-2, -4, -5, -6} {
				req := &protocol.ListOffsetsRequest{Topics: inTopic(protocol.OffsetQuery{LeaderEpoch: -1, Time: when})}
				all = append(all, call[protocol.ListOffsetsResponse](c, protocol.ListOffsets, req).Topics[0].Partitions[0].Offset)
			}
			return all
		}
		c.configure(brokerResource, "", "log.retention.ms=-1")
		c.create("segment.bytes", "4096", "local.retention.bytes", "0", "compression.type", "uncompressed")
		for n := range 3 {
			c.produce(batch(int32(n), strings.Repeat("v", 3000)), protocol.OK, n)
		}
		c.expect(offsets(), "[0 0 -1 -1]")
		c.expect(c.configure(topicResource, "t", "remote.storage.enable=true"), protocol.OK)
		c.expect(c.configure(topicResource, "t", "remote.storage.enable"), protocol.OK)
		c.expect(c.configure(topicResource, "t", "remote.storage.enable=false"), protocol.InvalidConfig)
		time.Sleep(20 * time.Second)
		c.expect(offsets(), "[0 2 1 2]")
	}, withStore)
	onCluster(t, 1, func(cluster *testcluster.Cluster, c *kafkaClient) {
		c.expect(cluster.Call(1, &wire.RestoreTopicRequest{Name: "t"}, new(wire.RestoreTopicResponse)), nil)
		c.expect(cluster.Broker(1).Image().Topic("t").Config.RetentionAge, "0s")
	}, withStore)
}
