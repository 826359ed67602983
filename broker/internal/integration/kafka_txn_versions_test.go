package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
)

// weakOnlyInVersion1 runs a scenario in both transaction versions. It reports whether a
// weakness showed, as it must in version 1 for the scenario to prove anything.
func weakOnlyInVersion1(t *testing.T, scenario func(*testcluster.Cluster, *txnClient) (weak bool)) {
	for _, v2 := range []bool{false, true} {
		onCluster(t, 1, func(cluster *testcluster.Cluster, plain *kafkaClient) {
			plain.create()
			c := newTxnClient(plain)
			c.v2 = v2
			if weak := scenario(cluster, c); weak == v2 {
				c.Errorf("version 2: %t, weak: %t", v2, weak)
			}
		})
	}
}

func (c *txnClient) tryWrite() (stored bool) {
	c.sendRecord()
	return receive[protocol.ProduceResponse](c.kafkaClient, newest(protocol.Produce)).Topics[0].Partitions[0].Code == protocol.OK
}

func (c *txnClient) fetchCommitted() protocol.FetchResult {
	req := fetchFrom(0)
	req.ReadCommitted = true
	return call[protocol.FetchResponse](c.kafkaClient, protocol.Fetch, req).Topics[0].Partitions[0]
}

func TestDelayedWrite(t *testing.T) {
	weakOnlyInVersion1(t, func(_ *testcluster.Cluster, c *txnClient) bool {
		c.begin()
		c.write(0)
		delayed := *c
		c.end(false)
		time.Sleep(time.Second)
		c.begin()
		return delayed.tryWrite()
	})
}

func TestDelayedCommit(t *testing.T) {
	weakOnlyInVersion1(t, func(_ *testcluster.Cluster, c *txnClient) bool {
		c.begin()
		c.write(0)
		delayed := *c
		c.end(true)
		c.begin()
		c.write(2)
		delayed.end(true)
		return c.tryEnd(false) != protocol.OK
	})
}

func TestUnknownProducerSkipsSequences(t *testing.T) {
	weakOnlyInVersion1(t, func(_ *testcluster.Cluster, c *txnClient) bool {
		c.begin()
		c.sequence = 5
		return c.tryWrite()
	})
}
