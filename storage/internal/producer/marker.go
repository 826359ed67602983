package producer

import (
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

var (
	errNotInTxn  = &wire.Error{Code: wire.CodeInvalidTxnState, Message: "the producer has no open transaction that includes this partition"}
	errInTxn     = &wire.Error{Code: wire.CodeInvalidTxnState, Message: "a producer with an open transaction must send transactional batches"}
	errUnended   = &wire.Error{Code: wire.CodeConcurrentTxn, Message: "an earlier transaction of the producer is still open in this partition"}
	errBadMarker = &wire.Error{Code: wire.CodeInvalidBatch, Message: "the control batch is not a transaction marker"}
)

// producerTxn is the transactional part of a producer's state.
type producerTxn struct {
	open        bool
	coordinator wire.Epoch  // the highest in any marker
	number      int64       // the highest in any marker
	first       wire.Offset // of the open transaction
}

// checkTxn returns why the data batch b may not follow what x has written.
func (x *producer) checkTxn(b wire.Batch, r Rules) error {
	_, epoch, _ := b.Producer()
	switch {
	case x.txn.open && !b.Transactional():
		return errInTxn
	case x.txn.open && epoch != x.epoch:
		return errUnended // its marker was lost; going on would merge two transactions
	case !x.txn.open && b.Transactional() && r.Txn <= x.txn.number:
		return errNotInTxn
	}
	return nil
}

// checkMarker returns whether the marker in b has nothing left to do, or why it
// is refused.
func (x *producer) checkMarker(b wire.Batch, r Rules) (repeated bool, err error) {
	m, ok := b.Marker()
	switch {
	case !ok:
		return false, errBadMarker
	case m.Number == 0:
		return !x.txn.open || x.txn.first != r.Offset, nil
	case r.Txn > 0:
		return x.txn.open || m.Number <= x.txn.number || m.Epoch < x.epoch, nil
	case mem.Mutant("stale marker accepted"):
	case m.CoordinatorEpoch < x.txn.coordinator:
		return false, wire.CodeFencedCoordinator
	case m.Number <= x.txn.number:
		return true, nil
	case m.Epoch < x.epoch:
		return false, wire.CodeFencedProducer
	case x.txn.open && m.Epoch-1 > x.epoch:
		return false, errUnended
	}
	return false, nil
}

// applyMarker closes the producer's transaction. Sequences restart only if the
// marker raises the epoch.
func (x *producer) applyMarker(m wire.Marker) {
	if m.Epoch > x.epoch {
		x.epoch, x.kept = m.Epoch, 0
	}
	x.txn = producerTxn{coordinator: max(x.txn.coordinator, m.CoordinatorEpoch), number: max(x.txn.number, m.Number)}
}
