package integration

import (
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
)

// inOpenTxn runs f in both transaction versions, with a transaction that has written one record.
func inOpenTxn(t *testing.T, f func(*txnClient)) {
	for _, v2 := range []bool{false, true} {
		onCluster(t, 1, func(_ *testcluster.Cluster, plain *kafkaClient) {
			plain.create()
			call[protocol.FindCoordinatorResponse](plain, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "g"})
			c := newTxnClient(plain)
			c.v2 = v2
			c.begin()
			c.write(0)
			f(c)
		})
	}
}

func (c *txnClient) tryStageOffset() protocol.Code {
	h := c.header(protocol.TxnOffsetCommit, 5)
	topics := []protocol.OffsetTopic[protocol.TxnCommit]{{Name: "t", Partitions: []protocol.TxnCommit{{Offset: 1}}}}
	c.send(h, &protocol.TxnOffsetCommitRequest{TransactionalID: "x", Group: "g", ProducerID: c.id, ProducerEpoch: c.epoch, Generation: -1, Topics: topics})
	return receive[protocol.TxnOffsetCommitResponse](c.kafkaClient, h).Topics[0].Partitions[0].Code
}

// introduce gives the connection the name of a client's software, unless that is empty.
func (c *kafkaClient) introduce(software string) {
	if software != "" {
		call[protocol.APIVersionsResponse](c, protocol.APIVersions, &protocol.APIVersionsRequest{Software: software, SoftwareVersion: "1"})
	}
}

func TestKafkaErrorsAfterTransactionTimeout(t *testing.T) {
	inOpenTxn(t, func(c *txnClient) {
		time.Sleep(61 * time.Second)
		f := func(software string, commit, addition protocol.Code) {
			c.Helper()
			c.introduce(software)
			c.expect(c.tryEnd(true), commit)
			c.sendRecord()
			c.expectAck(protocol.InvalidProducerEpoch, -1)
			c.expect(c.tryStageOffset(), protocol.InvalidProducerEpoch)
			partitions := &protocol.AddPartitionsToTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Topics: inTopic(int32(0))}
			added := call[protocol.TxnPartitionsResponse](c.kafkaClient, protocol.AddPartitionsToTxn, partitions)
			c.expect(added.Topics[0].Partitions[0].Code, addition)
			offsets := &protocol.AddOffsetsToTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Group: "g"}
			c.expect(call[protocol.TxnResponse](c.kafkaClient, protocol.AddOffsetsToTxn, offsets).Code, addition)
		}
		for _, software := range []string{"", "kgo", "billing-service"} {
			f(software, protocol.TransactionAbortable, protocol.InvalidProducerEpoch)
		}
		f("sarama", protocol.ProducerFenced, protocol.ProducerFenced)
		f("apache-kafka-java", protocol.ProducerFenced, protocol.ProducerFenced)

		beforeFenced := protocol.Header{Key: protocol.EndTxn, Version: 1}
		c.send(beforeFenced, &protocol.EndTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Commit: true})
		c.expect(receive[protocol.TxnResponse](c.kafkaClient, beforeFenced).Code, protocol.InvalidProducerEpoch)

		c.end(false)
		c.expectAborted(0)
	})
}

func TestKafkaOffsetsAfterTheirTransaction(t *testing.T) {
	inOpenTxn(t, func(c *txnClient) {
		delayed := *c
		c.end(false)
		c.expect(delayed.tryStageOffset(), protocol.InvalidProducerEpoch)
	})
}

// Flink repeats the commits of a checkpoint at each restart, in version 1 whatever version wrote the records.
func TestKafkaCommitIsResumedInVersion1(t *testing.T) {
	for _, committed := range []bool{false, true} {
		inOpenTxn(t, func(c *txnClient) {
			resumed := *c
			resumed.v2 = false
			if committed {
				c.end(true)
			}
			resumed.end(true)
			resumed.end(true)
			c.expectAborted()
		})
	}
}
