package delay

import (
	"cmp"
	"maps"
	"slices"

	"github.com/teralog/teralog/wire"
)

const maxVerifying = 1 << 12 // requests per shard

var errTxnEnded = wire.Errorf(wire.CodeInvalidTxnState, "the transaction has already ended")

// A transaction identifies one; the zero value is none.
type transaction struct {
	producer wire.ProducerID
	number   int64
}

// A stagedPage waits for the outcome of its transaction.
type stagedPage struct {
	*page
	number int64
}

// A verification is a request that waits for its transaction coordinator.
type verification struct {
	producer wire.ProducerID
	ended    int64 // the producer's highest transaction that ended meanwhile
	fail     func(error)
}

// verify calls then once the shard is part of p's open transaction, or else fail.
func (m *machine) verify(p wire.TxnProducer, target wire.TopicID, fail func(error), then func(transaction)) {
	v := &verification{producer: p.ID, fail: fail}
	if len(m.verifying) >= maxVerifying {
		v.fail(wire.Errorf(wire.CodeBusy, "too many requests wait for transaction coordinators"))
		return
	}
	m.verifying = append(m.verifying, v)
	m.c.config.Verify(p, m.shard.Partition(), target, func(number int64, err error) {
		m.shard.Post(func() {
			m.verifying = slices.DeleteFunc(m.verifying, func(other *verification) bool { return other == v })
			switch {
			case err != nil:
				v.fail(err)
			case number <= v.ended:
				v.fail(errTxnEnded)
			default:
				then(transaction{v.producer, number})
			}
		})
	})
}

// ListStaged is a txn.ListFunc for the staged pages and cancellations.
func (c *Coordinator) ListStaged(visit func(shard int32, producer wire.ProducerID, number int64), done func()) {
	c.shards.Each(func(m *machine) {
		for _, producer := range slices.Sorted(maps.Keys(m.staged)) {
			for _, p := range m.staged[producer] {
				visit(m.shard.Partition(), producer, p.number)
			}
		}
		for _, producer := range slices.Sorted(maps.Keys(m.cancels.byProducer)) {
			for _, s := range m.cancels.byProducer[producer] {
				visit(m.shard.Partition(), producer, s.txn.number)
			}
		}
	}, func(error) { done() })
}

// endTxn need not be atomic, because the transaction coordinator repeats it until
// it succeeds. Pages of earlier transactions have lost their outcome and are dropped.
func (m *machine) endTxn(txn transaction, commit bool, done func(error)) {
	for _, v := range m.verifying {
		if v.producer == txn.producer {
			v.ended = max(v.ended, txn.number)
		}
	}
	pages := m.staged[txn.producer]
	delete(m.staged, txn.producer)
	for _, p := range pages {
		p.target.staged -= int64(p.count)
		switch {
		case p.number > txn.number:
			m.place(p.page, transaction{txn.producer, p.number})
		case p.number == txn.number && commit:
			m.log(p.cursorRecord())
			m.place(p.page, transaction{})
			m.arm(p.target)
		default:
			m.erase(p.page)
		}
		m.write()
	}
	for _, p := range pages {
		m.rewriter.merge(p.target)
	}
	why := m.cancels.end(txn, commit)
	m.shard.Confirm(func(err error) { // a deposed leader may never have seen the pages
		if err == nil && why == errUnfinished {
			m.endTxn(txn, commit, done)
		} else {
			done(cmp.Or(err, why))
		}
	})
}
