package kafka

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// txnProtocol returns the transaction version of the current request. Clients use these
// versions in transactions only once ApiVersions has shown them transaction.version 2.
func txnProtocol(c *conn) txn.Protocol {
	switch key, v := c.header.Key, c.header.Version; {
	case key == protocol.Produce && v >= 12, key == protocol.TxnOffsetCommit && v >= 5, key == protocol.EndTxn && v >= 5:
		return txn.V2
	case key == protocol.InitProducerID && v >= 5 && c.Image().Level() >= coord.Level3: // older coordinators need a declaration
		return txn.Undeclared
	}
	return txn.V1
}

func txnProducer(c *conn, txnID string, id int64, epoch int16) txn.Producer {
	return txn.Producer{TxnID: txnID, ID: wire.ProducerID(id), Epoch: epoch, Protocol: txnProtocol(c)}
}

// txnCode translates an error of the coordinator for an API that has
// PRODUCER_FENCED from the given version on.
func (c *conn) txnCode(err error, firstFencedVersion int16) protocol.Code {
	if errors.Is(err, wire.CodeFencedProducer) && c.header.Version >= firstFencedVersion {
		return protocol.ProducerFenced
	}
	return txnErrors.code(err)
}

func (c *conn) initProducerID(req *protocol.InitProducerIDRequest) *protocol.InitProducerIDResponse {
	var p txn.Producer
	var err error
	if req.TransactionalID != nil {
		p, err = awaitOn(c, onTxnID, *req.TransactionalID, func(done func(txn.Producer, error)) {
			c.Txns.Init(txnProducer(c, *req.TransactionalID, req.ProducerID, req.ProducerEpoch), millis(req.TimeoutMillis), done)
		})
	} else if p.ID, err = await(c, c.NewProducer); wire.CodeOf(err).Retriable() {
		err = wire.CodeCoordinatorLoading // there is no coordinator to look up again
	}
	if err != nil {
		p.ID, p.Epoch = wire.NoProducer, -1
	}
	return &protocol.InitProducerIDResponse{Code: c.txnCode(err, 4), ProducerID: int64(p.ID), ProducerEpoch: p.Epoch}
}

func (c *conn) addToTxn(p txn.Producer, ids ...wire.PartitionID) protocol.Code {
	_, err := awaitOn(c, onTxnID, p.TxnID, func(done func(int64, error)) { c.Txns.Add(p, ids, done) })
	return c.txnCode(err, 2)
}

func (c *conn) addPartitionsToTxn(req *protocol.AddPartitionsToTxnRequest) *protocol.TxnPartitionsResponse {
	topics, ids, results, complete := c.resolve(req.Topics)
	code := protocol.OperationNotAttempted
	if complete {
		code = c.addToTxn(txnProducer(c, req.TransactionalID, req.ProducerID, req.ProducerEpoch), ids...)
	}
	for _, r := range results {
		r.Code = code
	}
	return &protocol.TxnPartitionsResponse{Topics: topics}
}

func (c *conn) addOffsetsToTxn(req *protocol.AddOffsetsToTxnRequest) *protocol.TxnResponse {
	shard, err := awaitOn(c, onGroup, req.Group, func(done func(int32, error)) {
		c.Locator.Find(wire.GroupCoordinator, req.Group, func(_ wire.NodeID, shard int32, err error) { done(shard, err) })
	})
	if err != nil {
		return &protocol.TxnResponse{Code: findErrors.code(err)}
	}
	p := txnProducer(c, req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	return &protocol.TxnResponse{Code: c.addToTxn(p, wire.PartitionID{Topic: coord.GroupsTopic, Partition: shard})}
}

func (c *conn) txnOffsetCommit(req *protocol.TxnOffsetCommitRequest) *protocol.TxnOffsetCommitResponse {
	p := txnProducer(c, req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	member := wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation}
	topics := commit(c, req.Topics, func(offsets []wire.GroupOffset) error {
		if err := c.authorize(onTxnID, p.TxnID); err != nil {
			return err
		}
		return c.waitOn(onGroup, req.Group, func(done func(error)) {
			c.Txns.StageOffsets(p, group.TxnCommit{GroupMember: member, Offsets: offsets}, done)
		})
	})
	return &protocol.TxnOffsetCommitResponse{Topics: topics}
}

func (c *conn) endTxn(req *protocol.EndTxnRequest) *protocol.TxnResponse {
	next, err := awaitOn(c, onTxnID, req.TransactionalID, func(done func(txn.Producer, error)) {
		c.Txns.End(txnProducer(c, req.TransactionalID, req.ProducerID, req.ProducerEpoch), req.Commit, done)
	})
	if err != nil {
		next.ID, next.Epoch = wire.NoProducer, -1
	}
	return &protocol.TxnResponse{Code: c.txnCode(err, 2), ProducerID: int64(next.ID), ProducerEpoch: next.Epoch}
}
