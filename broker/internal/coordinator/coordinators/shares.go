package coordinators

import (
	"cmp"
	"time"

	"github.com/teralog/teralog/broker/internal/coordinator/group"
	"github.com/teralog/teralog/broker/internal/coordinator/share"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// lettersTimeout is that of the transactions which write the dead letters of share groups.
const lettersTimeout = 10 * time.Second

// Shares serves share groups in the partitions led here, and the requests of other leaders.
type Shares struct {
	*share.Service
	groups *group.Coordinator
	txns   *Txns
}

func newShares(c Config, groups *group.Coordinator, txns *Txns) *Shares {
	l := Locator{c.Node}
	return &Shares{groups: groups, txns: txns, Service: share.New(share.Config{
		Node: c.Node, Data: c.Data, Work: c.Work, NewID: c.NewID, Find: l.Find, Prepare: c.PrepareLetters,
		TxnTimeout: min(lettersTimeout, cmp.Or(c.TxnMaxTimeout, lettersTimeout)),
		Abort: func(id wire.ProducerID) {
			txns.FindActive(id, func(d wire.TxnDescription, err error) {
				if err == nil { // after any failure the transaction times out
					l.Call(wire.TxnCoordinator, d.Producer.TxnID, &wire.AbortTxnRequest{Producer: d.Producer}, func(error) {})
				}
			})
		},
	})}
}

// Load makes the sender the only writer of a share group's state in some partitions.
func (s *Shares) Load(req *peer.LoadSharesRequest, reply func(wire.Message, error)) {
	s.groups.LoadShares(req, func(resp *peer.LoadSharesResponse, err error) { reply(resp, err) })
}

// Save stores states, or stages them in the request's transaction.
func (s *Shares) Save(req *peer.SaveSharesRequest, reply func(wire.Message, error)) {
	if req.Producer.TxnID == "" {
		s.groups.SaveShares(req, func(resp *peer.SaveSharesResponse, err error) { reply(resp, err) })
		return
	}
	commit := group.TxnCommit{Group: req.Group, Shares: req.States}
	s.txns.StageOffsets(txn.Native(req.Producer), commit, func(err error) { reply(new(peer.SaveSharesResponse), err) })
}

// ServeResume starts to write the dead letters that an earlier leader has left.
func (s *Shares) ServeResume(req *peer.ResumeSharesRequest, reply func(wire.Message, error)) {
	s.Resume(*req)
	reply(new(peer.ResumeSharesResponse), nil)
}

var errNotHandlerTopic = wire.Errorf(wire.CodeInvalidRequest, "a broker writes only dead letters, and trims only retry topics")

// AppendLetters appends a transaction's one batch to a dead-letter topic that this broker leads.
func (s *Shares) AppendLetters(req *wire.ProduceRequest, reply func(wire.Message, error)) {
	if len(req.Batches) != 1 || !req.Batches[0].Transactional() {
		reply(nil, errNotHandlerTopic)
		return
	}
	batch := req.Batches[0]
	t, size, count := s.Node.Image().TopicByID(batch.Topic()), int64(len(batch)), wire.Offset(batch.Count())
	if t == nil {
		reply(nil, wire.Errorf(wire.CodeBusy, "the leader has not learned of the dead-letter topic"))
		return
	}
	if !wire.IsDeadLetterTopic(t.Name) {
		reply(nil, errNotHandlerTopic)
		return
	}
	who := &admission.Caller{Principal: "@broker", Gate: new(transport.Gate)}
	// A refused repeat only aborts the transaction.
	if err := cmp.Or(s.Data.CheckAudit(who, wire.OpWrite, t), s.Data.CheckTenant(t, batch, false, true)); err != nil {
		reply(nil, err)
		return
	}
	p := &dataplane.Produce{Acks: wire.AcksAll, Timeout: s.TxnTimeout, Batches: req.Batches, TxnID: req.TxnID}
	p.Done = func(err error) {
		if err == nil && p.Results[0].Base >= 0 {
			written := dataplane.OffsetRange{First: p.Results[0].Base, Last: p.Results[0].Base + count - 1}
			s.Data.NoteAccess(who, wire.OpWrite, t, size, "dead letters of a share group", written)
		}
		who.Gate.Then(func(unrecorded error) { reply(&wire.ProduceResponse{Results: p.Results}, cmp.Or(err, unrecorded)) })
	}
	s.Data.Produce(p)
}

// TrimRetries deletes the redriven records that a share group has finished.
func (s *Shares) TrimRetries(req *wire.TrimRequest, reply func(wire.Message, error)) {
	if t := s.Node.Image().TopicByID(req.Topic); t != nil && !wire.IsRetryTopic(t.Name) {
		reply(nil, errNotHandlerTopic)
		return
	}
	id := wire.PartitionID{Topic: req.Topic, Partition: req.Partition}
	s.Data.Trim(nil, id, req.Before, func(start wire.Offset, err error) { reply(&wire.TrimResponse{Start: start}, err) })
}
