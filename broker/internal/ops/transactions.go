package ops

import (
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/base/kafka/protocol"
	"github.com/teralog/teralog/broker/internal/coordinator/coordinators"
	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var txnOps = []*Operation{
	{Name: "txn.find", Needs: Rights{TxnID: describe}, Kafka: keys{protocol.FindCoordinator}},
	{Name: "txn.init", Needs: Rights{TxnID: write}, Kafka: keys{protocol.InitProducerID},
		native: via(txns, txnHandlers.init),
		check:  on(func(c *check, r *wire.InitTxnRequest) { c.need(txnID, r.Producer.TxnID) })},
	{Name: "txn.add-partitions", Needs: Rights{TxnID: write, Topic: write}, Kafka: keys{protocol.AddPartitionsToTxn}},
	{Name: "txn.add-group", Needs: Rights{TxnID: write, Group: read}, Kafka: keys{protocol.AddOffsetsToTxn}},
	{Name: "txn.commit-offsets", Needs: Rights{TxnID: write, Group: read, Topic: read},
		Kafka:  keys{protocol.TxnOffsetCommit},
		native: via(txns, txnHandlers.commitOffsets), check: on(checkTxnOffsetCommit)},
	{Name: "txn.end", Needs: Rights{TxnID: write}, Kafka: keys{protocol.EndTxn}, native: via(txns, txnHandlers.end),
		check: on(func(c *check, r *wire.EndTxnRequest) { c.need(txnID, r.Producer.TxnID) })},
	{Name: "txn.list", Open: true, Kafka: keys{protocol.ListTransactions}, HTTP: routes{"/api/transactions"}},
	{Name: "txn.describe", Needs: Rights{TxnID: describe}, Kafka: keys{protocol.DescribeTransactions},
		native: via(txns, txnHandlers.list), check: on(checkListTxns)},
	{Name: "txn.abort", Needs: Rights{TxnID: write}, Audit: "txn.abort",
		native: via(txns, txnHandlers.abort), check: on(checkAbortTxn)},
	{Name: "txn.write-markers", Needs: Rights{Cluster: alter}, Audit: "txn.abort",
		Kafka: keys{protocol.WriteTxnMarkers}},
}

func checkTxnOffsetCommit(c *check, req *wire.TxnOffsetCommitRequest) {
	c.need(txnID, req.Producer.TxnID)
	c.needCommit(req.Member.Group, req.Offsets)
}

func checkListTxns(c *check, req *wire.ListTxnsRequest) {
	if req.TxnID != "" {
		c.need(txnID, req.TxnID)
	}
	filter(c, func(r *wire.ListTxnsResponse) {
		r.Txns = without(r.Txns, func(t wire.TxnDescription) bool { return c.hides(txnID, t.Producer.TxnID) })
		for i, t := range r.Txns {
			r.Txns[i].Partitions = without(t.Partitions, func(id wire.PartitionID) bool {
				return id.Topic >= wire.FirstUserTopic && c.hidesTopic(wire.OpDescribe, id.Topic)
			})
		}
	})
}

func checkAbortTxn(c *check, req *wire.AbortTxnRequest) {
	c.need(txnID, req.Producer.TxnID)
	c.audit(txnID, req.Producer.TxnID, "producer %d epoch %d", req.Producer.ID, req.Producer.Epoch)
}

// txnHandlers translates the requests about transactions.
type txnHandlers struct{ txns *coordinators.Txns }

func (h txnHandlers) init(_ *admission.Caller, req *wire.InitTxnRequest, reply Reply) {
	p := txn.Native(req.Producer)
	p.Instance = req.Instance
	h.txns.Init(p, time.Duration(req.TimeoutMillis)*time.Millisecond, func(p txn.Producer, err error) {
		reply(&wire.InitTxnResponse{Producer: p.Wire()}, err)
	})
}

func (h txnHandlers) end(_ *admission.Caller, req *wire.EndTxnRequest, reply Reply) {
	h.txns.End(txn.Native(req.Producer), req.Commit, func(next txn.Producer, err error) { reply(&wire.EndTxnResponse{Next: next.Wire()}, err) })
}

func (h txnHandlers) commitOffsets(_ *admission.Caller, req *wire.TxnOffsetCommitRequest, reply Reply) {
	if err := validOffsets(req.Offsets); err != nil {
		reply(nil, err)
		return
	}
	commit := group.TxnCommit{GroupMember: req.Member, Offsets: req.Offsets, Order: req.Order}
	h.txns.StageOffsets(txn.Native(req.Producer), commit, func(err error) { reply(&wire.TxnOffsetCommitResponse{}, err) })
}

func (h txnHandlers) list(who *admission.Caller, req *wire.ListTxnsRequest, reply Reply) {
	h.txns.List(*req, func(resp *wire.ListTxnsResponse, err error) {
		if err == nil && !moveTxnCursor(who, resp) {
			req.After = resp.Next
			h.list(who, req, reply)
			return
		}
		reply(resp, shard.ListingError(err))
	})
}

func (h txnHandlers) abort(_ *admission.Caller, req *wire.AbortTxnRequest, reply Reply) {
	h.txns.Abort(req.Producer, func(err error) { reply(&wire.AbortTxnResponse{}, err) })
}

func (h txnHandlers) join(req *peer.JoinTxnRequest, reply Reply) {
	h.txns.Join(*req, func(resp peer.JoinTxnResponse, err error) { reply(&resp, err) })
}

func (h txnHandlers) flush(req *peer.FlushTxnRequest, reply Reply) {
	h.txns.Participant.Flush(req.Producer, req.Partitions, func(flushed []peer.LedPartition) { reply(&peer.FlushTxnResponse{Done: flushed}, nil) })
}

func (h txnHandlers) writeMarkers(req *peer.WriteMarkersRequest, reply Reply) {
	h.txns.Participant.WriteMarkers(req.Marker, req.Partitions, func(marked []wire.PartitionID) { reply(&peer.WriteMarkersResponse{Done: marked}, nil) })
}

func (h txnHandlers) resolve(req *peer.ResolveTxnRequest, reply Reply) {
	h.txns.Resolve(*req, func(resp peer.ResolveTxnResponse, err error) { reply(&resp, err) })
}

func (h txnHandlers) listForPeer(req *wire.ListTxnsRequest, reply Reply) {
	h.txns.List(*req, func(resp *wire.ListTxnsResponse, err error) { reply(resp, err) })
}

// InitTxn fences the earlier producers of a transactional id.
func (c *Call) InitTxn(p txn.Producer, timeout time.Duration) (txn.Producer, error) {
	return run(c, "txn.init", txnID, p.TxnID, func(done func(txn.Producer, error)) { c.txns().Init(p, timeout, done) })
}

// AddToTxn adds partitions to p's transaction.
func (c *Call) AddToTxn(p txn.Producer, ids ...wire.PartitionID) error {
	_, err := run(c, "txn.add-partitions", txnID, p.TxnID, func(done func(int64, error)) { c.txns().Add(p, ids, done) })
	return err
}

// GroupShard returns the partition that a transaction must add to commit a group's offsets.
func (c *Call) GroupShard(name string) (wire.PartitionID, error) {
	return run(c, "txn.add-group", groupID, name, func(done func(wire.PartitionID, error)) {
		c.services.Coordinators.Locator.Find(wire.GroupCoordinator, name, func(_ wire.NodeID, shard int32, err error) {
			done(wire.PartitionID{Topic: coord.GroupsTopic, Partition: shard}, err)
		})
	})
}

// StageOffsets stores offsets that count once p's transaction commits.
func (c *Call) StageOffsets(p txn.Producer, req group.TxnCommit) error {
	if err := c.need("txn.commit-offsets", txnID, p.TxnID); err != nil {
		return err
	}
	return c.do("txn.commit-offsets", groupID, req.Group, func(done func(error)) { c.txns().StageOffsets(p, req, done) })
}

// EndTxn returns the producer for the next transaction.
func (c *Call) EndTxn(p txn.Producer, commit bool) (txn.Producer, error) {
	return run(c, "txn.end", txnID, p.TxnID, func(done func(txn.Producer, error)) { c.txns().End(p, commit, done) })
}

// AbortProducer aborts the whole transaction that a producer has open in one of the
// partitions. A marker in these alone, as Kafka writes it, would let the others commit.
func (c *Call) AbortProducer(id wire.ProducerID, epoch int16, partitions map[wire.PartitionID]bool) error {
	d, err := run(c, "txn.write-markers", cluster, "", with(id, c.txns().FindActive))
	switch {
	case err != nil:
		return err
	case d.Producer.Epoch != epoch:
		return wire.CodeFencedProducer
	case !slices.ContainsFunc(d.Partitions, func(id wire.PartitionID) bool { return partitions[id] }):
		return wire.CodeInvalidTxnState
	}
	abort := &wire.AbortTxnRequest{Producer: d.Producer}
	_, err = audited(c, "txn.abort", abort, task.NoValue(func(done func(error)) {
		c.services.Coordinators.Locator.Call(wire.TxnCoordinator, d.Producer.TxnID, abort, done)
	}))
	return err
}

func (c *Call) txns() *coordinators.Txns { return c.services.Coordinators.Txns }
