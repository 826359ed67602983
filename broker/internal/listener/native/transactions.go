package native

import (
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/ops/access"
	"github.com/teralog/teralog/wire"
)

// txnHandlers translates the requests about transactions.
type txnHandlers struct{ txns *coordinators.Txns }

func (h txnHandlers) init(_ *admission.Caller, req *wire.InitTxnRequest, reply func(wire.Message, error)) {
	p := txn.Native(req.Producer)
	p.Instance = req.Instance
	h.txns.Init(p, time.Duration(req.TimeoutMillis)*time.Millisecond, func(p txn.Producer, err error) {
		reply(&wire.InitTxnResponse{Producer: p.Wire()}, err)
	})
}

func (h txnHandlers) end(_ *admission.Caller, req *wire.EndTxnRequest, reply func(wire.Message, error)) {
	h.txns.End(txn.Native(req.Producer), req.Commit, func(next txn.Producer, err error) { reply(&wire.EndTxnResponse{Next: next.Wire()}, err) })
}

func (h txnHandlers) commitOffsets(_ *admission.Caller, req *wire.TxnOffsetCommitRequest, reply func(wire.Message, error)) {
	if err := checkOffsets(req.Offsets); err != nil {
		reply(nil, err)
		return
	}
	commit := group.TxnCommit{GroupMember: req.Member, Offsets: req.Offsets, Order: req.Order}
	h.txns.StageOffsets(txn.Native(req.Producer), commit, func(err error) { reply(&wire.TxnOffsetCommitResponse{}, err) })
}

func (h txnHandlers) list(who *admission.Caller, req *wire.ListTxnsRequest, reply func(wire.Message, error)) {
	h.txns.List(*req, func(resp *wire.ListTxnsResponse, err error) {
		if err == nil && !access.MoveTxnCursor(who, resp) {
			req.After = resp.Next
			h.list(who, req, reply)
			return
		}
		reply(resp, shard.ListingError(err))
	})
}

func (h txnHandlers) abort(_ *admission.Caller, req *wire.AbortTxnRequest, reply func(wire.Message, error)) {
	h.txns.Abort(req.Producer, func(err error) { reply(&wire.AbortTxnResponse{}, err) })
}

func (h txnHandlers) join(req *wire.JoinTxnRequest, reply func(wire.Message, error)) {
	h.txns.Join(*req, func(number int64, err error) { reply(&wire.JoinTxnResponse{Number: number}, err) })
}

func (h txnHandlers) writeMarkers(req *wire.WriteMarkersRequest, reply func(wire.Message, error)) {
	h.txns.Participant.WriteMarkers(req.Marker, req.Partitions, func(marked []wire.PartitionID) { reply(&wire.WriteMarkersResponse{Done: marked}, nil) })
}

func (h txnHandlers) resolve(req *wire.ResolveTxnRequest, reply func(wire.Message, error)) {
	h.txns.Resolve(*req, func(resp wire.ResolveTxnResponse, err error) { reply(&resp, err) })
}

func (h txnHandlers) listForPeer(req *wire.ListTxnsRequest, reply func(wire.Message, error)) {
	h.txns.List(*req, func(resp *wire.ListTxnsResponse, err error) { reply(resp, err) })
}
