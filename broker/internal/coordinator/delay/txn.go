package delay

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

const maxVerifying = 1 << 12 // requests per shard

// maxVerificationAge keeps a client's retry from waiting for a coordinator that has stopped responding.
const maxVerificationAge = 500 * time.Millisecond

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
	joined wire.TxnProducer // for which the shard was added to the transaction; zero if that is not known
}

// A verification is a request to a transaction coordinator, and the requests that wait for it.
type verification struct {
	producer wire.TxnProducer
	target   wire.TopicID
	sent     time.Duration
	ended    int64 // the producer's highest transaction that ended meanwhile
	waiters  []verifyWaiter
}

type verifyWaiter struct {
	fail func(error)
	then func(transaction)
}

func (v *verification) fail(err error) {
	for _, w := range v.waiters {
		w.fail(err)
	}
}

// verify calls then once the shard is part of p's open transaction, or else fail. The producer's epoch
// identifies that transaction, so its requests for one target topic share a verification. They need
// none while it has staged pages, since its outcome has yet to arrive then.
func (m *machine) verify(p wire.TxnProducer, target wire.TopicID, fail func(error), then func(transaction)) {
	if pages := m.staged[p.ID]; len(pages) > 0 {
		if last := pages[len(pages)-1]; last.joined == p && last.target.id.Topic == target {
			then(transaction{p.ID, last.number})
			return
		}
	}
	if m.unverified >= maxVerifying {
		fail(wire.Errorf(wire.CodeBusy, "too many requests wait for transaction coordinators"))
		return
	}
	m.unverified++
	w, now := verifyWaiter{fail, then}, m.shard.Now().Mono
	shared := func(v *verification) bool {
		return v.producer == p && v.target == target && now-v.sent < maxVerificationAge
	}
	if i := slices.IndexFunc(m.verifying, shared); i >= 0 {
		m.verifying[i].waiters = append(m.verifying[i].waiters, w)
		return
	}
	v := &verification{producer: p, target: target, sent: now, waiters: []verifyWaiter{w}}
	m.verifying = append(m.verifying, v)
	m.c.config.Verify(p, m.shard.Partition(), target, func(number int64, err error) {
		m.shard.Post(func() { m.verified(v, number, err) })
	})
}

func (m *machine) verified(v *verification, number int64, err error) {
	m.verifying = slices.DeleteFunc(m.verifying, func(other *verification) bool { return other == v })
	m.unverified -= len(v.waiters)
	if err == nil && number <= v.ended {
		err = errTxnEnded
	}
	if err != nil {
		v.fail(err)
		return
	}
	for _, w := range v.waiters {
		w.then(transaction{v.producer.ID, number})
	}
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
		if v.producer.ID == txn.producer {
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
