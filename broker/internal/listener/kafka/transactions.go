package kafka

import (
	"errors"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// txnProtocol returns the transaction version of the current request. Clients use these
// versions in transactions only once ApiVersions has shown them transaction.version 2.
func (rq *request) txnProtocol() txn.Protocol {
	switch key, v := rq.header.Key, rq.header.Version; {
	case key == protocol.Produce && v >= 12, key == protocol.TxnOffsetCommit && v >= 5, key == protocol.EndTxn && v >= 5:
		return txn.V2
	case key == protocol.InitProducerID && v >= 5 && rq.image().Level() >= coord.Level3: // older coordinators need a declaration
		return txn.Undeclared
	}
	return txn.V1
}

// A txnHandler serves the requests about producers and transactions.
type txnHandler struct {
	*request
	txns    *coordinators.Txns
	locator coordinators.Locator
	node    wire.NodeID
	data    *dataplane.Plane
}

func (h *txnHandler) txnProducer(txnID string, id int64, epoch int16) txn.Producer {
	return txn.Producer{TxnID: txnID, ID: wire.ProducerID(id), Epoch: epoch, Protocol: h.txnProtocol()}
}

// txnCode translates an error of the coordinator for an API that has
// PRODUCER_FENCED from the given version on.
func (h *txnHandler) txnCode(err error, firstFencedVersion int16) protocol.Code {
	if errors.Is(err, wire.CodeFencedProducer) && h.header.Version >= firstFencedVersion {
		return protocol.ProducerFenced
	}
	return txnErrors.code(err)
}

func (h *txnHandler) initProducerID(req *protocol.InitProducerIDRequest) *protocol.InitProducerIDResponse {
	var p txn.Producer
	var err error
	if req.TransactionalID != nil {
		p, err = awaitOn(h.request, onTxnID, *req.TransactionalID, func(done func(txn.Producer, error)) {
			h.txns.Init(h.txnProducer(*req.TransactionalID, req.ProducerID, req.ProducerEpoch), millis(req.TimeoutMillis), done)
		})
	} else if p.ID, err = await(h.request, h.ops.Topics.NewProducer); wire.CodeOf(err).Retriable() {
		err = wire.CodeCoordinatorLoading // there is no coordinator to look up again
	}
	if err != nil {
		p.ID, p.Epoch = wire.NoProducer, -1
	}
	return &protocol.InitProducerIDResponse{Code: h.txnCode(err, 4), ProducerID: int64(p.ID), ProducerEpoch: p.Epoch}
}

func (h *txnHandler) addToTxn(p txn.Producer, ids ...wire.PartitionID) protocol.Code {
	_, err := awaitOn(h.request, onTxnID, p.TxnID, func(done func(int64, error)) { h.txns.Add(p, ids, done) })
	return h.txnCode(err, 2)
}

func (h *txnHandler) addPartitionsToTxn(req *protocol.AddPartitionsToTxnRequest) *protocol.TxnPartitionsResponse {
	topics, ids, results, complete := h.resolve(req.Topics)
	code := protocol.OperationNotAttempted
	if complete {
		code = h.addToTxn(h.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch), ids...)
	}
	for _, r := range results {
		r.Code = code
	}
	return &protocol.TxnPartitionsResponse{Topics: topics}
}

func (h *txnHandler) addOffsetsToTxn(req *protocol.AddOffsetsToTxnRequest) *protocol.TxnResponse {
	shard, err := awaitOn(h.request, onGroup, req.Group, func(done func(int32, error)) {
		h.locator.Find(wire.GroupCoordinator, req.Group, func(_ wire.NodeID, shard int32, err error) { done(shard, err) })
	})
	if err != nil {
		return &protocol.TxnResponse{Code: findErrors.code(err)}
	}
	p := h.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	return &protocol.TxnResponse{Code: h.addToTxn(p, wire.PartitionID{Topic: coord.GroupsTopic, Partition: shard})}
}

func (h *txnHandler) txnOffsetCommit(req *protocol.TxnOffsetCommitRequest) *protocol.TxnOffsetCommitResponse {
	p := h.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	member := wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation}
	topics := commit(h.request, req.Topics, func(offsets []wire.GroupOffset) error {
		if err := h.authorize(onTxnID, p.TxnID); err != nil {
			return err
		}
		return h.waitOn(onGroup, req.Group, func(done func(error)) {
			h.txns.StageOffsets(p, group.TxnCommit{GroupMember: member, Offsets: offsets}, done)
		})
	})
	return &protocol.TxnOffsetCommitResponse{Topics: topics}
}

func (h *txnHandler) endTxn(req *protocol.EndTxnRequest) *protocol.TxnResponse {
	next, err := awaitOn(h.request, onTxnID, req.TransactionalID, func(done func(txn.Producer, error)) {
		h.txns.End(h.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch), req.Commit, done)
	})
	if err != nil {
		next.ID, next.Epoch = wire.NoProducer, -1
	}
	return &protocol.TxnResponse{Code: h.txnCode(err, 2), ProducerID: int64(next.ID), ProducerEpoch: next.Epoch}
}
