package kafka

import (
	"errors"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/internal/feature"
	"github.com/teralog/teralog/wire"
)

// txnProtocol returns the transaction version of the current request. Clients use these
// versions in transactions only once ApiVersions has shown them transaction.version 2.
func (rq *request) txnProtocol() txn.Protocol {
	switch key, v := rq.header.Key, rq.header.Version; {
	case key == protocol.Produce && v >= 12, key == protocol.TxnOffsetCommit && v >= 5, key == protocol.EndTxn && v >= 5:
		return txn.V2
	case key == protocol.InitProducerID && v >= 5 && rq.image().Level() >= feature.TransactionsV2: // older coordinators need a declaration
		return txn.Undeclared
	}
	return txn.V1
}

// A txnHandler serves the requests about producers and transactions.
type txnHandler struct{ *request }

func (h *txnHandler) txnProducer(txnID string, id int64, epoch int16) txn.Producer {
	return txn.Producer{TxnID: txnID, ID: wire.ProducerID(id), Epoch: epoch, Protocol: h.txnProtocol()}
}

// needsFenced reports whether the client must get PRODUCER_FENCED for a transaction that the coordinator
// has aborted. That error ends its producer. Kafka Streams and Flink recover from no other, and sarama
// would keep its old epoch after an abort. Java's client and sarama give a fixed name on each connection,
// whereas franz-go, which can go on, gives any name, and some versions none after they have reconnected.
func (h *txnHandler) needsFenced() bool {
	name, _, _ := strings.Cut(h.software, " ")
	return name == "apache-kafka-java" || name == "sarama"
}

// txnCode translates an error of the coordinator for an API that has
// PRODUCER_FENCED from the given version on.
func (h *txnHandler) txnCode(err error, firstFencedVersion int16) protocol.Code {
	fenced := errors.Is(err, wire.CodeFencedProducer) || errors.Is(err, wire.CodeTxnAborted) && h.needsFenced()
	if fenced && h.header.Version >= firstFencedVersion {
		return protocol.ProducerFenced
	}
	return txnErrors.code(err)
}

func (h *txnHandler) initProducerID(req *protocol.InitProducerIDRequest) *protocol.InitProducerIDResponse {
	var p txn.Producer
	var created *wire.InitProducerResponse
	var err error
	if (req.ProducerID == -1) != (req.ProducerEpoch == -1) {
		err = errorf(protocol.InvalidRequest, "give both the producer id and its epoch, or neither")
	} else if req.TransactionalID != nil {
		p = h.txnProducer(*req.TransactionalID, req.ProducerID, req.ProducerEpoch)
		p, err = h.ops.InitTxn(p, millis(req.TimeoutMillis))
	} else if created, err = ask[*wire.InitProducerResponse](h.request, new(wire.InitProducerRequest)); err == nil {
		p.ID = created.Producer
	} else if wire.CodeOf(err).Retriable() {
		err = wire.CodeCoordinatorLoading // there is no coordinator to look up again
	}
	if err != nil {
		p.ID, p.Epoch = wire.NoProducer, -1
	}
	return &protocol.InitProducerIDResponse{Code: h.txnCode(err, 4), ProducerID: int64(p.ID), ProducerEpoch: p.Epoch}
}

func (h *txnHandler) addPartitionsToTxn(req *protocol.AddPartitionsToTxnRequest) *protocol.TxnPartitionsResponse {
	topics, ids, results, complete := h.resolve(req.Topics)
	code := protocol.OperationNotAttempted
	if complete {
		p := h.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
		code = h.txnCode(h.ops.AddToTxn(p, ids...), 2)
	}
	for _, r := range results {
		r.Code = code
	}
	return &protocol.TxnPartitionsResponse{Topics: topics}
}

func (h *txnHandler) addOffsetsToTxn(req *protocol.AddOffsetsToTxnRequest) *protocol.TxnResponse {
	shard, err := h.ops.GroupShard(req.Group)
	if err != nil {
		return &protocol.TxnResponse{Code: findErrors.code(err)}
	}
	p := h.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	return &protocol.TxnResponse{Code: h.txnCode(h.ops.AddToTxn(p, shard), 2)}
}

func (h *txnHandler) txnOffsetCommit(req *protocol.TxnOffsetCommitRequest) *protocol.TxnOffsetCommitResponse {
	p := h.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	member := wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation}
	topics := commit(h.request, req.Topics, func(offsets []wire.GroupOffset) error {
		err := h.ops.StageOffsets(p, group.TxnCommit{GroupMember: member, Offsets: offsets})
		if errors.Is(err, wire.CodeInvalidTxnState) {
			// A time-out may overtake the request, and INVALID_TXN_STATE would shut Kafka Streams down.
			return wire.CodeFencedProducer
		}
		return err
	})
	return &protocol.TxnOffsetCommitResponse{Topics: topics}
}

// firstAbortableEndTxn is the first version of EndTxn whose clients know TRANSACTION_ABORTABLE.
const firstAbortableEndTxn = 4

func (h *txnHandler) endTxn(req *protocol.EndTxnRequest) *protocol.TxnResponse {
	p := h.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	next, err := h.ops.EndTxn(p, req.Commit)
	code := h.txnCode(err, 2)
	if wire.CodeOf(err) == wire.CodeTxnAborted && h.header.Version >= firstAbortableEndTxn {
		switch {
		case req.Commit && !h.needsFenced():
			code = protocol.TransactionAbortable
		case !req.Commit && p.Protocol == txn.V1:
			code = protocol.OK // the client gets its new epoch from InitProducerID, and cannot write until then
		}
	}
	if err != nil {
		next.ID, next.Epoch = wire.NoProducer, -1
	}
	return &protocol.TxnResponse{Code: code, ProducerID: int64(next.ID), ProducerEpoch: next.Epoch}
}
