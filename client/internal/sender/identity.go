package sender

import (
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/wire"
)

// An identity is the newest producer id. A queue keeps an older one until its sequence breaks.
type identity struct {
	producer wire.ProducerID // wire.NoProducer: none
	epoch    int16
	fetching bool
	err      error // of the last fetch
}

// assignID gives q the newest producer id if it needs one, or reports that a new id must
// be fetched first.
func (s *Sender) assignID(q *queue) (fetch bool) {
	switch {
	case !q.needsID() || q.inFlight > 0 || q.idle():
		return false
	case s.config.TxnID != "" && (q.sequenceBroken || s.identity.producer == wire.NoProducer):
		s.failQueue(q)
		return false
	case s.identity.producer == wire.NoProducer || s.identity.producer == q.producer:
		return true
	}
	q.adopt(s.identity.producer, s.identity.epoch)
	if q.link != nil {
		q.link.list(q)
		q.link.wakeUp()
	}
	return false
}

// fetchID runs on its own goroutine.
func (s *Sender) fetchID() {
	resp, err := s.cluster.NewProducerID(s.ctx)
	good := err == nil && resp.Producer > 0 && resp.Epoch >= 0
	if !good {
		task.Sleep(s.ctx, s.config.Backoff.Max)
	}
	s.mu.Lock()
	s.identity.fetching, s.identity.err = false, err
	if good {
		s.identity.producer, s.identity.epoch = resp.Producer, resp.Epoch
	}
	s.mu.Unlock()
	s.wakeUp()
}

// BeginTxn gives an idle sender the identity of its next transaction.
func (s *Sender) BeginTxn(id wire.TxnProducer) {
	s.lockBoth()
	defer s.unlockBoth()
	s.identity.producer, s.identity.epoch = id.ID, id.Epoch
	for _, t := range s.topics {
		for _, q := range t.queues {
			q.adopt(id.ID, id.Epoch)
		}
	}
}

// FailTxn keeps the first error of a transactional sender. It ignores nil.
func (s *Sender) FailTxn(err error) {
	if err != nil && s.config.TxnID != "" {
		first := err
		s.txnErr.CompareAndSwap(nil, &first)
	}
}

// TxnError returns why the transaction cannot commit, or nil. It is never reset.
func (s *Sender) TxnError() error {
	if err := s.txnErr.Load(); err != nil {
		return *err
	}
	return nil
}

// failQueue fails the batches of a queue whose sequence broke within a transaction, where
// the identity cannot change.
func (s *Sender) failQueue(q *queue) {
	for _, b := range q.batches {
		s.FailTxn(b.err)
	}
	s.FailTxn(wire.Errorf(wire.CodeOutOfOrderSequence, "an earlier write failed or its topic was deleted"))
	q.failAll(*s.txnErr.Load())
}
