package txn

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Bounds on the requests that wait for one id's transaction to complete.
const (
	maxParked     = 256 // few enough to leave room for markers on the connections they came by
	maxParkedTime = 2 * time.Second
)

var (
	errUnknown    = wire.Errorf(wire.CodeUnknownTxn, "the transactional id was never initialized, or has expired")
	errConcurrent = wire.Errorf(wire.CodeConcurrentTxn, "the previous transaction's markers are still being written")
	errRewound    = wire.Errorf(wire.CodeTxnAborted, "a failback has voided records of the transaction")
	errTooManyIDs = wire.Errorf(wire.CodeTxnLimit, "the coordinator shard holds %d transactional ids; reuse ids across restarts", MaxIDsPerShard)
)

type parked struct {
	since time.Duration
	retry func()
	fail  func(error)
}

func (m *machine) park(e *entry, retry func(), fail func(error)) {
	if len(e.parked) >= maxParked {
		fail(errConcurrent)
		return
	}
	e.parked = append(e.parked, parked{m.shard.Now().Mono, retry, fail})
}

// expire fails the requests that have waited too long, and returns the others.
func expire(requests []parked, now time.Duration, err error) []parked {
	for len(requests) > 0 && now-requests[0].since >= maxParkedTime {
		requests[0].fail(err)
		requests = requests[1:]
	}
	return requests
}

// refuse fails a request once this broker has proved that it still leads the
// shard. A deposed coordinator would take the current producer for a fenced one.
func (m *machine) refuse(fail func(error), why error) {
	m.shard.Confirm(func(err error) { fail(cmp.Or(err, why)) })
}

// grant responds with p once everything appended so far is replicated.
func (m *machine) grant(p Producer, done func(Producer, error)) {
	m.shard.Commit(func(err error) { done(p, err) })
}

// holder returns the entry of p's id, and why p may not use it.
func (m *machine) holder(p Producer) (*entry, error) {
	if e := m.byName[p.TxnID]; e != nil {
		return e, e.check(p)
	}
	return nil, errUnknown
}

func (m *machine) init(p Producer, timeout time.Duration, done func(Producer, error)) {
	fail := func(err error) { done(p, err) }
	e, err := m.holder(p)
	why := revoked
	if p.ID == wire.NoProducer {
		why, err = replaced, nil
	}
	switch {
	case e == nil && why == revoked && m.lossEpoch > 0:
		m.refuse(fail, errFenced) // the lost records may have named a successor
	case e == nil && len(m.byName) >= MaxIDsPerShard:
		fail(errTooManyIDs)
	case e == nil:
		e = &entry{name: p.TxnID, state: state{current: identity{id: m.spare()}}}
		m.byName[e.name] = e
		m.c.ids.Add(1)
		if len(m.byName) == evictAbove {
			m.scheduleExpiry()
		}
		m.assign(e, p, timeout, done)
	case e.ending():
		m.park(e, func() { m.init(p, timeout, done) }, fail)
	case p.Instance != wire.UUID{} && p.Instance == e.instance, err == errAborted:
		m.grantAgain(e, timeout, done) // a retry, or the epoch was already raised for this holder
	case err == errEnded && p.Protocol == Undeclared:
		m.grantAgain(e, timeout, done) // it has missed the response to its End
	case err != nil:
		m.refuse(fail, errFenced)
	case mem.Mutant("old instance not fenced"):
		m.assign(e, p, timeout, done)
	case e.phase == wire.TxnOpen:
		e.instance = p.Instance
		if why == replaced {
			e.instance = wire.UUID{} // the id has no holder until the abort is complete
		}
		m.decide(e, why)
		m.init(p, timeout, done)
	default:
		e.retire(why, m.spare())
		if e.loaded && why == replaced && cmp.Or(p.Protocol, e.protocol) == V2 {
			e.loaded = false
			e.changeID(m.spare())
		}
		m.assign(e, p, timeout, done)
	}
}

// grantAgain responds to an Init that needs no new epoch. Its timeout applies to the next transaction.
func (m *machine) grantAgain(e *entry, timeout time.Duration, done func(Producer, error)) {
	if e.timeout != timeout && !e.phase.Active() {
		e.timeout = timeout
		m.save(e)
	}
	m.grant(e.producer(), done)
}

func (m *machine) assign(e *entry, p Producer, timeout time.Duration, done func(Producer, error)) {
	e.protocol, e.instance, e.timeout, e.expected = cmp.Or(p.Protocol, e.protocol, V1), p.Instance, timeout, nil
	e.lossEpochs = nil // a refused addition may have left some, by the rules for the previous holder
	m.save(e)
	m.grant(e.producer(), done)
}

func (m *machine) add(p Producer, ids []wire.PartitionID, target wire.TopicID, done func(int64, error)) {
	fail := func(err error) { done(0, err) }
	e, err := m.holder(p)
	if err != nil {
		m.refuse(fail, err)
		return
	}
	if e.ending() {
		m.park(e, func() { m.add(p, ids, target, done) }, fail)
		return
	}
	wasOpen := e.phase == wire.TxnOpen
	m.noteLossEpochs(e, ids)
	changed, err := e.add(p.Protocol, ids, m.shard.Now())
	if err != nil {
		fail(err)
		return
	}
	if changed && !wasOpen {
		e.rewinds = m.c.config.Rewinds()
		m.activate(e)
	}
	e.addTarget(ids, target)
	saved := !changed || wasOpen && len(ids) == 1 && slices.Contains(e.expected, ids[0])
	m.joined(e, !saved || slices.ContainsFunc(ids, internal), done)
}

func (m *machine) verify(p Producer, id wire.PartitionID, done func(int64, error)) {
	e, err := m.holder(p)
	if err == nil && (e.phase != wire.TxnOpen || !e.includes(id)) {
		err = errNotAdded
	}
	if err != nil {
		m.refuse(func(err error) { done(0, err) }, err)
		return
	}
	m.joined(e, internal(id), done)
}

// internal reports whether a participant is another coordinator. A partition
// remembers its last marker, and so refuses the stale number that a deposed
// transaction coordinator gives. A coordinator does not, so its answer must be
// backed by a write.
func internal(id wire.PartitionID) bool { return id.Topic < wire.FirstUserTopic }

// joined responds with the transaction's number once its partitions are
// replicated. Additions that arrive together share one record.
func (m *machine) joined(e *entry, save bool, done func(int64, error)) {
	number := e.number
	respond := func(err error) { done(number, err) }
	if !save && len(e.joining) == 0 {
		m.shard.Commit(respond)
		return
	}
	if e.joining = append(e.joining, respond); len(e.joining) > 1 {
		return
	}
	m.shard.Post(func() {
		m.save(e)
		for _, respond := range e.joining {
			m.shard.Commit(respond)
		}
		e.joining = nil
	})
}

// confirmAfter is the age from which a transaction's commit takes one more round of
// replication. The record that opened a younger one has just confirmed the leadership.
const confirmAfter = 100 * time.Millisecond

// confirmAndEnd keeps a coordinator with old metadata from committing records that
// a failback has voided. A failback ends the shard's leader epoch, but a decision
// that is already in the log would be replicated in the next one. A failback
// also waits until no transaction is open in its topics.
func (m *machine) confirmAndEnd(p Producer, commit bool, done func(Producer, error)) {
	e, err := m.holder(p)
	if err != nil || !commit || e.phase != wire.TxnOpen || m.shard.Now().Mono-e.began < confirmAfter {
		m.end(p, commit, done)
		return
	}
	number := e.number
	m.shard.Confirm(func(err error) {
		if err == nil && e.number != number { // a V1 request would end the next transaction
			err = errConcurrent
		}
		if err != nil {
			done(p, err)
			return
		}
		m.end(p, commit, done)
	})
}

func (m *machine) end(p Producer, commit bool, done func(Producer, error)) {
	fail := func(err error) { done(p, err) }
	why := aborted
	if commit {
		why = committed
	}
	e, err := m.holder(p)
	if e != nil && e.phase == wire.TxnOpen && mem.Mutant("delayed end reaches the next transaction") {
		err = nil
	}
	switch {
	case err == errEnded && e.cause == why, err == errAborted && !commit && p.Protocol == V2:
		m.grant(e.producer(), done)
	case err == errFenced && commit && e.outcome(p.identity()) == wire.TxnCommitted:
		m.grant(p, done) // the retry of a commit that preceded the fencing
	case err != nil:
		m.refuse(fail, err)
	case e.phase == wire.TxnOpen && commit && !e.flushed(): // a partition has joined meanwhile
		m.prepare(e, p, done)
	case e.phase == wire.TxnOpen && commit && m.mayHaveLost(e):
		m.decide(e, revoked)
		m.refuse(fail, errLost)
	case e.phase == wire.TxnOpen && commit && m.hold.defers(e, m.shard):
		m.deferCommit(e, p, done)
	case e.phase == wire.TxnOpen && commit && m.c.config.Rewound(e.partitions, e.rewinds):
		m.decide(e, revoked)
		m.refuse(fail, errRewound)
	case e.phase == wire.TxnOpen:
		m.decideIn(p.Protocol, e, why) // only V2 learns a new epoch from the response
		m.grant(e.producer(), done)
	case p.Protocol == V1 && e.writer == e.current && e.committing() == commit:
		// A retry, unless a newer coordinator has opened another transaction.
		m.shard.Confirm(func(err error) { done(p, err) })
	case p.Protocol == V1 || commit:
		m.refuse(fail, errNotOpen)
	default: // no write has arrived, and none may arrive later
		e.retire(aborted, m.spare())
		m.save(e)
		m.grant(e.producer(), done)
	}
}

func (m *machine) abort(p Producer, done func(error)) {
	switch e := m.byName[p.TxnID]; {
	case e == nil:
		m.refuse(done, errUnknown)
	case e.writer != p.identity() || e.committing():
		m.refuse(done, errEnded)
	case e.phase == wire.TxnOpen:
		m.decide(e, revoked)
		m.abort(p, done)
	case e.ending():
		m.park(e, func() { done(nil) }, func(error) { m.shard.Commit(done) })
	default:
		m.shard.Confirm(done)
	}
}

func (m *machine) resolve(q peer.ResolveTxnRequest, done func(peer.ResolveTxnResponse, error)) {
	resp := peer.ResolveTxnResponse{State: wire.TxnEmpty}
	switch e := m.byProducer[q.Producer]; {
	case e == nil:
	case internal(q.Partition):
		resp.State = e.resolveStaged(q.Producer, q.Previous+1)
	case e.protocol == V1 && q.AfterLoss:
		if resp.State, resp.Number = e.identify(q); resp.Number > 0 {
			resp.CoordinatorEpoch = m.shard.Epoch()
		}
		// The leader will abort records that may be part of the open transaction.
		if resp.State == wire.TxnEmpty && e.phase == wire.TxnOpen && e.resolve(q) == wire.TxnOpen {
			m.decide(e, revoked)
		}
	default:
		resp.State = e.resolve(q)
	}
	if resp.State == wire.TxnOpen && !q.AfterLoss {
		done(resp, nil) // the leader does nothing with it, so it may be stale
		return
	}
	m.shard.Confirm(func(err error) { done(resp, err) })
}
