package coordinators

import (
	"cmp"
	"slices"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/txn"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

var errNoActiveTxn = wire.Errorf(wire.CodeInvalidTxnState, "the producer has no active transaction")

// FindActive asks a producer's coordinator, on any broker, for its active transaction.
func (x *Txns) FindActive(id wire.ProducerID, done func(wire.TxnDescription, error)) {
	x.locator.Topic(wire.TxnCoordinator, false, func(t *coord.Topic, err error) {
		if err != nil || t == nil || id < wire.FirstTxnProducer || int(txn.ShardOf(id)) >= len(t.States) {
			done(wire.TxnDescription{}, cmp.Or(err, error(errNoActiveTxn)))
		} else if leader := x.locator.Leader(t, txn.ShardOf(id)); leader == wire.NoNode {
			done(wire.TxnDescription{}, wire.CodeCoordinatorUnavailable)
		} else {
			x.findAfter(leader, id, "", done)
		}
	})
}

func (x *Txns) findAfter(node wire.NodeID, id wire.ProducerID, after string, done func(wire.TxnDescription, error)) {
	page := new(wire.ListTxnsResponse)
	x.node.Net().Call(node, peernet.Service, &wire.ListTxnsRequest{Shard: txn.ShardOf(id), ActiveOnly: true, After: after}, page, func(err error) {
		if err != nil {
			done(wire.TxnDescription{}, err)
		} else if at := slices.IndexFunc(page.Txns, func(d wire.TxnDescription) bool { return d.Producer.ID == id }); at >= 0 {
			done(page.Txns[at], nil)
		} else if page.Next == "" {
			done(wire.TxnDescription{}, errNoActiveTxn)
		} else {
			x.findAfter(node, id, page.Next, done)
		}
	})
}
