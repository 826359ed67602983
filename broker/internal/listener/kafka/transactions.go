package kafka

import (
	"errors"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/wire"
)

// txnProtocol returns the transaction version of the current request. Clients use these
// versions in transactions only once ApiVersions has shown them transaction.version 2.
func (rq *request) txnProtocol() txn.Protocol {
	switch key, v := rq.header.Key, rq.header.Version; {
	case key == protocol.Produce && v >= 12, key == protocol.TxnOffsetCommit && v >= 5, key == protocol.EndTxn && v >= 5:
		return txn.V2
	case key == protocol.InitProducerID && v >= 5:
		return txn.Undeclared
	}
	return txn.V1
}

func (rq *request) txnProducer(txnID string, id int64, epoch int16) txn.Producer {
	return txn.Producer{TxnID: txnID, ID: wire.ProducerID(id), Epoch: epoch, Protocol: rq.txnProtocol()}
}

// needsFenced reports whether the client must get PRODUCER_FENCED for a transaction that the coordinator
// has aborted. That error ends its producer. Kafka Streams and Flink recover from no other, and sarama
// would keep its old epoch after an abort. Java's client and sarama give a fixed name on each connection,
// whereas franz-go, which can go on, gives any name, and some versions none after they have reconnected.
func (rq *request) needsFenced() bool {
	name, _, _ := strings.Cut(rq.software, " ")
	return name == "apache-kafka-java" || name == "sarama"
}

// txnCode translates an error of the coordinator for an API that has
// PRODUCER_FENCED from the given version on.
func (rq *request) txnCode(err error, firstFencedVersion int16) protocol.Code {
	fenced := errors.Is(err, wire.CodeFencedProducer) || errors.Is(err, wire.CodeTxnAborted) && rq.needsFenced()
	if fenced && rq.header.Version >= firstFencedVersion {
		return protocol.ProducerFenced
	}
	return txnErrors.code(err)
}

func (rq *request) initProducerID(req *protocol.InitProducerIDRequest) *protocol.InitProducerIDResponse {
	var p txn.Producer
	var err error
	if (req.ProducerID == -1) != (req.ProducerEpoch == -1) {
		err = errorf(protocol.InvalidRequest, "give both the producer id and its epoch, or neither")
	} else if req.TransactionalID != nil {
		p = rq.txnProducer(*req.TransactionalID, req.ProducerID, req.ProducerEpoch)
		p, err = rq.ops.InitTxn(p, millis(req.TimeoutMillis))
	} else if p.ID, err = rq.ops.InitProducer(); wire.CodeOf(err).Retriable() {
		err = wire.CodeCoordinatorLoading // there is no coordinator to look up again
	}
	if err != nil {
		p.ID, p.Epoch = wire.NoProducer, -1
	}
	return &protocol.InitProducerIDResponse{Code: rq.txnCode(err, 4), ProducerID: int64(p.ID), ProducerEpoch: p.Epoch}
}

func (rq *request) addPartitionsToTxn(req *protocol.AddPartitionsToTxnRequest) *protocol.TxnPartitionsResponse {
	if err := rq.authorize(onTxnID, req.TransactionalID); err != nil {
		refuse := func(_ string, n *int32, r *protocol.PartitionCode) { r.Partition, r.Code = *n, txnErrors.code(err) }
		return &protocol.TxnPartitionsResponse{Topics: eachPartition(req.Topics, refuse)}
	}
	topics, ids, results, complete := rq.resolve(req.Topics)
	code := protocol.OperationNotAttempted
	if complete {
		p := rq.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
		code = rq.txnCode(rq.ops.AddToTxn(p, ids...), 2)
	}
	for _, r := range results {
		r.Code = code
	}
	return &protocol.TxnPartitionsResponse{Topics: topics}
}

func (rq *request) addOffsetsToTxn(req *protocol.AddOffsetsToTxnRequest) *protocol.TxnResponse {
	if err := rq.authorize(onTxnID, req.TransactionalID); err != nil {
		return &protocol.TxnResponse{Code: txnErrors.code(err)}
	}
	shard, err := rq.ops.GroupShard(req.Group)
	if err != nil {
		return &protocol.TxnResponse{Code: findErrors.code(err)}
	}
	p := rq.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	return &protocol.TxnResponse{Code: rq.txnCode(rq.ops.AddToTxn(p, shard), 2)}
}

func (rq *request) txnOffsetCommit(req *protocol.TxnOffsetCommitRequest) *protocol.TxnOffsetCommitResponse {
	p := rq.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	member := wire.GroupMember{Group: req.Group, Member: req.Member, Instance: req.Instance, Generation: req.Generation}
	denial := rq.authorize(onTxnID, req.TransactionalID)
	if denial == nil {
		denial = rq.authorizeOffsets(req.Group)
	}
	topics := commit(rq, req.Topics, denial, func(offsets []wire.GroupOffset) error {
		err := rq.ops.StageOffsets(p, group.TxnCommit{GroupMember: member, Offsets: offsets})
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

func (rq *request) endTxn(req *protocol.EndTxnRequest) *protocol.TxnResponse {
	p := rq.txnProducer(req.TransactionalID, req.ProducerID, req.ProducerEpoch)
	next, err := rq.ops.EndTxn(p, req.Commit)
	code := rq.txnCode(err, 2)
	if wire.CodeOf(err) == wire.CodeTxnAborted && rq.header.Version >= firstAbortableEndTxn {
		switch {
		case req.Commit && !rq.needsFenced():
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
