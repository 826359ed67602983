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

// With group.protocol=consumer, librdkafka names its member id even if it never joins.
func TestKafkaOffsetsOfAConsumerThatHasNotJoined(t *testing.T) {
	inOpenTxn(t, func(c *txnClient) {
		stage := func(generation int32) protocol.Code {
			h := c.header(protocol.TxnOffsetCommit, 5)
			topics := []protocol.OffsetTopic[protocol.TxnCommit]{{Name: "t", Partitions: []protocol.TxnCommit{{Offset: 7}}}}
			c.send(h, &protocol.TxnOffsetCommitRequest{
				TransactionalID: "x", Group: "g", ProducerID: c.id, ProducerEpoch: c.epoch, Member: "chosen", Generation: generation, Topics: topics,
			})
			return receive[protocol.TxnOffsetCommitResponse](c.kafkaClient, h).Topics[0].Partitions[0].Code
		}
		join := c.firstHeartbeat("t")
		call[protocol.TxnResponse](c.kafkaClient, protocol.AddOffsetsToTxn, &protocol.AddOffsetsToTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Group: "g"})
		c.expect(stage(-1), protocol.OK)
		c.expect(stage(1), protocol.UnknownMemberID) // a member that has been removed

		c.heartbeat(join, protocol.OK)
		c.expect(stage(-1), protocol.UnknownMemberID) // the members own the partitions
		join.Epoch = -1
		c.heartbeat(join, protocol.OK)
		c.expect(stage(-1), protocol.OK)

		h := c.header(protocol.EndTxn, 5)
		c.send(h, &protocol.EndTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Commit: true})
		c.expect(receive[protocol.TxnResponse](c.kafkaClient, h).Code, protocol.OK)
		time.Sleep(time.Second)
		fetch := &protocol.OffsetFetchRequest{Groups: []protocol.GroupOffsetsQuery{{Group: "g"}}, RequireStable: true}
		c.expect(call[protocol.OffsetFetchResponse](c.kafkaClient, protocol.OffsetFetch, fetch).Groups[0].Topics[0].Partitions[0].Offset, 7)
	})
}

func TestKafkaTrimWaitsForAnOpenTransaction(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, admin *kafkaClient) {
		admin.create()
		c := newTxnClient(dialKafka(admin.T, cluster, 1))
		c.begin()
		c.write(0)
		trim := &protocol.DeleteRecordsRequest{Topics: inTopic(protocol.PartitionOffset{Offset: -1}), TimeoutMillis: 5000}
		admin.expect(call[protocol.DeleteRecordsResponse](admin, protocol.DeleteRecords, trim).Topics[0].Partitions[0].Code, protocol.OffsetOutOfRange)

		h := newest(protocol.DeleteRecords)
		admin.send(h, trim)
		time.Sleep(time.Second)
		c.end(true)
		r := receive[protocol.DeleteRecordsResponse](admin, h).Topics[0].Partitions[0]
		admin.expect([]any{r.Code, r.LogStart}, []any{protocol.OK, 1})
	})
}
