package txn

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/coordinator/shard"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var (
	errLost = wire.Errorf(wire.CodeTxnAborted, "a partition may have lost records of the transaction, as in a power cut on all its replicas")
	// errPreparing is indefinite, because the coordinator goes on trying.
	errPreparing = wire.Errorf(wire.CodeCoordinatorUnavailable, "the commit waits for a partition to flush the transaction's records")
)

// A preparation has an open transaction's records flushed, and then commits it. It lasts
// until then or until an abort, also if the producer has stopped waiting.
type preparation struct {
	m        *machine
	e        *entry
	producer Producer
	waiting  []parked
	timer    *shard.Timer // starts the next round
	round    *round
}

func (m *machine) prepareAndEnd(p Producer, commit bool, done func(Producer, error)) {
	e, err := m.holder(p)
	if err != nil || !commit || e.phase != wire.TxnOpen || e.flushed() {
		m.confirmAndEnd(p, commit, done)
		return
	}
	m.prepare(e, p, done)
}

func (m *machine) prepare(e *entry, p Producer, done func(Producer, error)) {
	request := parked{m.shard.Now().Mono, func() { m.confirmAndEnd(p, true, done) }, func(err error) { done(p, err) }}
	switch x := e.preparation; {
	case x == nil:
		x = &preparation{m: m, e: e, producer: p, waiting: []parked{request}, round: new(round)}
		e.preparation, x.timer = x, m.shard.NewTimer(x.send)
		m.c.notePreparing(e, request.since)
		x.send()
	case len(x.waiting) < maxParked:
		x.waiting = append(x.waiting, request)
	default:
		request.fail(errPreparing)
	}
}

func (e *entry) flushed() bool {
	return !e.inherited && len(e.unflushed) == 0 || mem.Mutant("commit decided without a flush")
}

// send starts a round.
func (x *preparation) send() {
	x.waiting = expire(x.waiting, x.m.shard.Now().Mono, errPreparing)
	x.round = &round{pause: task.Backoff(x.round.pause, minMarkerPause, maxMarkerPause)}
	x.timer.Reset(markerTimeout)
	config := &x.m.c.config
	byLeader, stale := map[wire.NodeID][]peer.LedPartition{}, x.e.inherited
	for id, joinedIn := range x.e.unflushed {
		// The leader vouches for this epoch, and mayHaveLost for what came before it.
		epoch := config.LeaderEpoch(id)
		switch node, exists := config.Leader(id); {
		case !exists || epoch < joinedIn:
			stale = true
		case node != wire.NoNode:
			byLeader[node] = append(byLeader[node], peer.LedPartition{ID: id, Epoch: epoch})
		}
	}
	for _, node := range slices.Sorted(maps.Keys(byLeader)) {
		req, resp := &peer.FlushTxnRequest{Producer: x.e.writer.id, Partitions: byLeader[node]}, new(peer.FlushTxnResponse)
		slices.SortFunc(req.Partitions, func(a, b peer.LedPartition) int { return comparePartitions(a.ID, b.ID) })
		config.Net.Call(node, peernet.Service, req, resp, x.then(func() { x.noteFlushed(resp.Done) }))
	}
	if stale {
		asked := slices.Clone(x.e.partitions)
		config.Barrier(x.then(func() { x.followMetadata(asked) }))
	}
	if x.round.calls == 0 {
		x.timer.Reset(x.round.pause)
	}
}

// then returns the callback for a call of the current round. It runs apply after a success.
func (x *preparation) then(apply func()) func(error) {
	r := x.round
	r.calls++
	return func(err error) {
		x.m.shard.Post(func() {
			if x.e.preparation != x {
				return
			}
			inherited := x.e.inherited
			if err == nil {
				apply()
			}
			r.calls--
			switch {
			case x.e.flushed():
				x.commit()
			case inherited && !x.e.inherited:
				x.send()
			case r == x.round && r.calls == 0:
				x.timer.Reset(r.pause)
			}
		})
	}
}

func (x *preparation) noteFlushed(done []peer.LedPartition) {
	for _, p := range done {
		if p.Epoch >= x.e.unflushed[p.ID] {
			delete(x.e.unflushed, p.ID)
		}
	}
}

// followMetadata runs once the metadata is as new as that of any leader which has written to these partitions.
func (x *preparation) followMetadata(partitions []wire.PartitionID) {
	config := &x.m.c.config
	for _, id := range partitions {
		if _, exists := config.Leader(id); !exists {
			delete(x.e.unflushed, id)
		} else if x.e.inherited && !internal(id) {
			setEpoch(&x.e.unflushed, id, config.LeaderEpoch(id))
		}
	}
	x.e.inherited = false
}

func (x *preparation) commit() {
	waiting := x.e.endPreparation()
	if len(waiting) == 0 {
		x.m.confirmAndEnd(x.producer, true, func(Producer, error) {})
	}
	for _, request := range waiting {
		request.retry()
	}
}

// mayHaveLost reports whether a partition of e's open transaction has had an election that may have lost its records.
func (m *machine) mayHaveLost(e *entry) bool {
	lost := func(id wire.PartitionID) bool { return !internal(id) && m.c.config.LossEpoch(id) > e.lossEpochs[id] }
	return slices.ContainsFunc(e.partitions, lost) && !mem.Mutant("commit after a lost batch")
}

// endPreparation returns the requests that waited for it, if there was one.
func (e *entry) endPreparation() []parked {
	x := e.preparation
	if x == nil {
		return nil
	}
	x.timer.Stop()
	e.preparation = nil
	x.m.c.notePreparing(e, notPreparing)
	return x.waiting
}

const notPreparing time.Duration = -1

func (c *Coordinator) notePreparing(e *entry, since time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.active[e] = activity{e.began, e.timeout, since}
}
