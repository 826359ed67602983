package kafka_test

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
)

func TestRestoreFencesEveryInstance(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, plain *client) {
		redial := func() *client {
			time.Sleep(time.Second)
			return dial(plain.T, cluster, 1)
		}
		plain.create()
		earlier := []*txnClient{newTxnClient(plain)}
		restore := cluster.Backup()
		for range 3 {
			c := newTxnClient(redial())
			c.begin()
			c.write(0)
			for _, old := range earlier {
				req := &protocol.EndTxnRequest{TransactionalID: "x", ProducerID: old.id, ProducerEpoch: old.epoch, Commit: true}
				c.expect(call[protocol.TxnResponse](c.client, protocol.EndTxn, req).Code, protocol.ProducerFenced)
			}
			c.end(true)
			earlier = append(earlier, c)
			restore()
		}
	})
}
