package kafka_test

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/sim/testenv"
)

func TestIsolatedBrokerSendsClientsAway(t *testing.T) {
	testenv.Bubble(t, func(t *testing.T) {
		cluster := testcluster.Start(t, 3, withKafka)
		c := dial(t, cluster, 1)
		c.create()
		leader := c.describe().Partitions[0].Leader
		time.Sleep(time.Second)
		cluster.Isolate(int(leader))
		time.Sleep(4 * time.Second)

		resp := call[protocol.MetadataResponse](dial(t, cluster, int(leader)), protocol.Metadata, &protocol.MetadataRequest{})
		c.expect(resp.Topics[0].Partitions[0].Code, protocol.LeaderNotAvailable)
		c.expect(len(resp.Brokers), 2)
		c.expect(resp.Brokers[0].Node != leader && resp.Brokers[1].Node != leader, true)
	})
}
