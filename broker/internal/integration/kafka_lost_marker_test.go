package integration

import (
	"io"
	"testing"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/sim/testcluster"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// A txnClient is a transactional producer for the topic "t".
type txnClient struct {
	*kafkaClient
	id       int64
	epoch    int16
	sequence int32
	v2       bool // the transaction version
}

// txnClientTimeoutMillis is below a minute, so that writes are not flushed before the commit.
const txnClientTimeoutMillis = 59_000

func newTxnClient(c *kafkaClient) *txnClient {
	return newTxnClientWithTimeout(c, txnClientTimeoutMillis)
}

// newFlushingTxnClient has each write flushed, so its transactions can commit after a power
// cut, or without a partition's leader.
func newFlushingTxnClient(c *kafkaClient) *txnClient { return newTxnClientWithTimeout(c, 120_000) }

func newTxnClientWithTimeout(c *kafkaClient, timeoutMillis int32) *txnClient {
	call[protocol.FindCoordinatorResponse](c, protocol.FindCoordinator, &protocol.FindCoordinatorRequest{Key: "x", Type: 1})
	time.Sleep(time.Second)
	p := call[protocol.InitProducerIDResponse](c, protocol.InitProducerID,
		&protocol.InitProducerIDRequest{TransactionalID: new("x"), TimeoutMillis: timeoutMillis, ProducerID: -1, ProducerEpoch: -1})
	c.expect(p.Code, protocol.OK)
	return &txnClient{kafkaClient: c, id: p.ProducerID, epoch: p.ProducerEpoch}
}

func (c *txnClient) begin() {
	c.Helper()
	if c.v2 {
		return
	}
	req := &protocol.AddPartitionsToTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Topics: inTopic(int32(0))}
	c.expect(call[protocol.TxnPartitionsResponse](c.kafkaClient, protocol.AddPartitionsToTxn, req).Topics[0].Partitions[0].Code, protocol.OK)
}

func (c *txnClient) write(offset int) {
	c.Helper()
	c.sendRecord()
	c.expectAck(protocol.OK, offset)
}

func (c *txnClient) sendRecord() {
	builder := wire.NewBuilder(wire.BuilderOptions{Topic: wire.FirstUserTopic, Producer: wire.ProducerID(c.id), ProducerEpoch: c.epoch, BaseSequence: c.sequence, Transactional: true})
	builder.Add(1000, nil, []byte("v"), nil)
	buf, _ := builder.Build()
	records := append(wire.Batch(buf.B).AppendKafkaHeader(nil), buf.B[wire.HeaderSize:]...)
	c.send(c.header(protocol.Produce, 12), &protocol.ProduceRequest{TransactionalID: "x", Acks: -1, Topics: inTopic(protocol.ProducePartition{Records: records})})
	c.sequence++
}

// header picks the first version of an API with transaction version 2, or the last without.
func (c *txnClient) header(key protocol.Key, firstV2 int16) protocol.Header {
	if c.v2 {
		return protocol.Header{Key: key, Version: firstV2}
	}
	return protocol.Header{Key: key, Version: firstV2 - 1}
}

func (c *txnClient) tryEnd(commit bool) protocol.Code {
	c.Helper()
	h := c.header(protocol.EndTxn, 5)
	c.send(h, &protocol.EndTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Commit: commit})
	resp := receive[protocol.TxnResponse](c.kafkaClient, h)
	if c.v2 && resp.Code == protocol.OK {
		c.id, c.epoch, c.sequence = resp.ProducerID, resp.ProducerEpoch, 0
	}
	return resp.Code
}

func (c *txnClient) end(commit bool) {
	c.Helper()
	c.expect(c.tryEnd(commit), protocol.OK)
}

// markLog returns a function that cuts the power of the only broker, whose disk then
// lacks what "t" has got in between, although that was flushed.
func (c *txnClient) markLog(cluster *testcluster.Cluster) (lose func()) {
	const name = "data/topics/t/partition-0000/00000000000000000000.log"
	time.Sleep(10*time.Second + 7*time.Millisecond) // for the recovery point, and not to coincide with the next
	file, err := cluster.Disk(1).Open(name, vfs.Read)
	c.expect(err, nil)
	defer file.Close()
	kept, err := io.ReadAll(io.NewSectionReader(file, 0, 1<<20))
	c.expect(err, nil)
	return func() {
		cluster.CutPower(1)
		c.expect(storage.ReplaceFile(cluster.Disk(1), name, kept), nil)
		cluster.Restart(1)
		time.Sleep(time.Second)
		c.kafkaClient = dialKafka(c.T, cluster, 1)
	}
}

// expectAborted requires that every transaction ends, and gives the first offsets of the aborted ones.
func (c *txnClient) expectAborted(firsts ...int64) {
	c.Helper()
	time.Sleep(time.Second)
	r := c.fetchCommitted()
	c.expect(r.LastStable, r.HighWatermark)
	var want []protocol.AbortedTxn
	for _, first := range firsts {
		want = append(want, protocol.AbortedTxn{ProducerID: c.id, FirstOffset: first})
	}
	c.expect(r.Aborted, want)
}

func TestTwoLossesCommitNoAbortedRecord(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, plain *kafkaClient) {
		plain.create("flush", "async")
		c := newFlushingTxnClient(plain)
		c.begin()
		c.write(0)
		c.end(true)
		lose := c.markLog(cluster)
		c.begin()
		c.write(2)
		c.end(true)
		c.begin()
		lose() // the whole of the second transaction

		c.sequence--
		c.write(3) // after a marker in its place
		lose = c.markLog(cluster)
		c.end(false)
		c.begin()
		lose() // the marker of the third
		c.end(true)
		c.expectAborted(3)
	}, withoutJournal)
}

// The coordinator's history does not reach back to the partition's last marker.
func TestPowerCutKeepsTransactionInRarelyUsedPartition(t *testing.T) {
	onCluster(t, 1, func(cluster *testcluster.Cluster, plain *kafkaClient) {
		plain.create("flush", "async")
		c := newFlushingTxnClient(plain)
		for range 70 {
			req := &protocol.AddOffsetsToTxnRequest{TransactionalID: "x", ProducerID: c.id, ProducerEpoch: c.epoch, Group: "g"}
			c.expect(call[protocol.TxnResponse](c.kafkaClient, protocol.AddOffsetsToTxn, req).Code, protocol.OK)
			c.end(true)
		}
		c.begin()
		c.write(1)
		c.markLog(cluster)()
		c.end(true)
		c.expectAborted()
	})
}

func TestLostMarkerMergesNoTransactions(t *testing.T) {
	f := func(commit, nextWrites bool, aborted int64) {
		onCluster(t, 1, func(cluster *testcluster.Cluster, plain *kafkaClient) {
			plain.create("flush", "async")
			c := newFlushingTxnClient(plain)
			c.begin()
			c.write(0)
			c.end(true)
			c.begin()
			c.write(2)
			lose := c.markLog(cluster)
			c.end(commit)
			c.begin()
			lose()
			c.expect(c.fetch(0).HighWatermark, 3)

			if nextWrites {
				c.write(4)
			}
			c.end(!commit)
			c.expectAborted(aborted)
		}, withoutJournal)
	}
	f(false, true, 2)
	f(false, false, 2)
	f(true, true, 4)
}

func TestKafkaTransactionThatLostAWriteCannotCommit(t *testing.T) {
	for _, v2 := range []bool{false, true} {
		onCluster(t, 1, func(cluster *testcluster.Cluster, plain *kafkaClient) {
			plain.create("flush", "async")
			c := newTxnClient(plain)
			c.v2 = v2
			c.begin()
			c.write(0)
			lose := c.markLog(cluster)
			c.write(1)
			lose()
			c.expect(c.tryEnd(true), protocol.TransactionAbortable)
			c.end(false)
			c.expectAborted(0)
		}, withoutJournal)
	}
}

// The power cut aborts the open transaction, and the one before it keeps its outcome.
func TestLostMarkerBeforeAnUnflushedTransaction(t *testing.T) {
	f := func(commit bool, aborted ...int64) {
		onCluster(t, 1, func(cluster *testcluster.Cluster, plain *kafkaClient) {
			plain.create("flush", "async")
			c := newTxnClient(plain)
			c.begin()
			c.write(0)
			c.end(true)
			c.begin()
			c.write(2)
			lose := c.markLog(cluster)
			c.end(commit)
			c.begin()
			lose()
			c.write(4)
			c.expect(c.tryEnd(true), protocol.TransactionAbortable)
			c.expectAborted(aborted...)
		}, withoutJournal)
	}
	f(true, 4)
	f(false, 2, 4)
}
