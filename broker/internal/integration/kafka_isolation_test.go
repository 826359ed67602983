package integration

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/teralog/teralog/broker"
	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/wire"
)

func TestIsolatedBrokerSendsClientsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.Start(t, 3, withKafka)
		c := dialKafka(t, cluster, 1)
		c.create()
		leader := c.describe().Partitions[0].Leader
		time.Sleep(time.Second)
		cluster.Isolate(int(leader))
		time.Sleep(4 * time.Second)

		resp := call[protocol.MetadataResponse](dialKafka(t, cluster, int(leader)), protocol.Metadata, &protocol.MetadataRequest{})
		c.expect(resp.Topics[0].Partitions[0].Code, protocol.LeaderNotAvailable)
		c.expect(len(resp.Brokers), 2)
		c.expect(resp.Brokers[0].Node != leader && resp.Brokers[1].Node != leader, true)
	})
}

func TestIsolatedSiteSendsClientsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.Start(t, 5, withKafka, func(c *broker.Config, _ *broker.Env) {
			c.Rack, c.Witness = string("aabbw"[c.Node-1]), c.Node == 5
		})
		c := dialKafka(t, cluster, 1)
		c.expect(cluster.Call(1, &wire.CreateTopicRequest{Name: "t", Partitions: 4}, new(wire.CreateTopicResponse)), nil)
		time.Sleep(time.Second)
		for n := 3; n <= 5; n++ {
			cluster.Isolate(n)
		}
		time.Sleep(4 * time.Second)

		resp := call[protocol.MetadataResponse](c, protocol.Metadata, &protocol.MetadataRequest{})
		c.expect(len(resp.Brokers), 3)
		c.expect(resp.Brokers[0].Rack, "b")
	})
}
