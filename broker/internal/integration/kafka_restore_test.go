package integration

import (
	"syscall"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

func TestRestoreFencesEveryInstance(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, plain *kafkaClient) {
		redial := func() *kafkaClient {
			time.Sleep(time.Second)
			return dialKafka(plain.T, cluster, 1)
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
				c.expect(call[protocol.TxnResponse](c.kafkaClient, protocol.EndTxn, req).Code, protocol.ProducerFenced)
			}
			c.end(true)
			earlier = append(earlier, c)
			restore()
		}
	})
}

// The backup lacks the marker of a committed transaction, and the producer has
// gone on to its next one, whose record must not get that marker.
func TestRestoreMergesNoTransactions(t *testing.T) {
	onCluster(t, 3, func(cluster *testcluster.Cluster, plain *kafkaClient) {
		call[protocol.CreateTopicsResponse](plain, protocol.CreateTopics, &protocol.CreateTopicsRequest{Topics: []protocol.NewTopic{{Name: "t", Partitions: 1, Replicas: 1}}})
		call[protocol.FindCoordinatorResponse](plain, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "x", Type: 1})
		time.Sleep(2 * time.Second)
		leader := int(plain.describe().Partitions[0].Leader)
		second, third := leader%3+1, (leader+1)%3+1
		coordinator := func() *kafkaClient {
			time.Sleep(2 * time.Second)
			shards := cluster.Broker(second).Image().TopicByID(coord.TransactionsTopic).States
			return dialKafka(plain.T, cluster, int(shards[wire.ShardOf("x", len(shards))].Leader))
		}
		c := newFlushingTxnClient(coordinator())
		c.begin()
		c.kafkaClient = dialKafka(plain.T, cluster, leader)
		c.write(0)
		cluster.Stop(leader)
		c.kafkaClient = coordinator()
		c.end(true)
		cluster.Stop(second)
		cluster.Stop(third)
		for n := range 3 {
			c.expect(storage.ReplaceFile(cluster.Disk(n+1), "data/restored", nil), nil)
		}

		cluster.Disk(third).Fail("open:/@transactions/", 0, syscall.EMFILE)
		cluster.Restart() // the coordinator's election waits for the third's log
		time.Sleep(2 * time.Second)
		c.kafkaClient = dialKafka(plain.T, cluster, leader)
		c.sendRecord()
		time.Sleep(time.Second)
		cluster.Kill(third)
		cluster.Disk(third).Heal()
		cluster.Restart()
		time.Sleep(5 * time.Second)
		r := dialKafka(plain.T, cluster, leader).fetch(0)
		c.expect(r.HighWatermark, 2) // one record and its marker
	})
}
