package txn

import (
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/internal/base/task"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	minMarkerPause = 10 * time.Millisecond
	maxMarkerPause = 250 * time.Millisecond
	markerTimeout  = 2 * time.Second // for one round

	// Completion is recorded after completionPause, unless the next transaction's
	// first record has done that. A successor that misses it repeats the markers.
	completionPause = 100 * time.Millisecond
	maxExpected     = 256 // partitions
	maxGuessed      = 32  // likewise, if the last transaction has not used them all
	guessesLast     = 256 // transactions
)

// A round is one attempt to give every remaining partition its marker, or to have it flushed.
type round struct {
	number int64         // of the transaction
	calls  int           // without a response
	pause  time.Duration // before the next round
}

// decide records the outcome of the open transaction. Markers follow only when
// that is replicated, since a successor could otherwise decide differently.
func (m *machine) decide(e *entry, why cause) { m.decideIn(e.protocol, e, why) }

// decideIn is decide for a transaction that may end in another protocol than it began in.
func (m *machine) decideIn(protocol Protocol, e *entry, why cause) {
	e.timer.Stop()
	earlier := e.expected
	if e.number%guessesLast == 0 { // or a successor could wait for a partition that has long been unused
		earlier = nil
	}
	e.expected, e.unflushed, e.inherited = nil, nil, false
	if protocol == V2 && why == committed && len(e.partitions) <= maxExpected {
		e.expected = expect(e.partitions, earlier)
	}
	if why == committed {
		m.ties.note(m.shard, e.tiedTopics(m.c.config.DelayTarget))
	}
	e.decide(protocol, why, m.spare())
	m.save(e)
	m.shard.Commit(func(err error) {
		if err != nil {
			return
		}
		if why == committed {
			m.c.commits.Add(1)
		} else {
			m.c.aborts.Add(1)
		}
		m.sendMarkers(e)
	})
	for _, request := range e.endPreparation() {
		request.retry() // it learns the outcome
	}
}

// expect returns the partitions that the next transaction is likely to join: those just used, and
// earlier ones of the same topics, since other keys go to other partitions. It may change earlier.
func expect(used, earlier []wire.PartitionID) []wire.PartitionID {
	earlier = slices.DeleteFunc(earlier, func(id wire.PartitionID) bool {
		return internal(id) || !slices.ContainsFunc(used, func(u wire.PartitionID) bool { return u.Topic == id.Topic })
	})
	if all := union(used, earlier); len(all) <= maxGuessed {
		used = all
	}
	return slices.Clone(used)
}

func (m *machine) sendMarkers(e *entry) {
	r := &round{number: e.number, pause: minMarkerPause}
	if e.round != nil {
		r.pause = task.Backoff(e.round.pause, minMarkerPause, maxMarkerPause)
	}
	marker := wire.Marker{Producer: e.writer.id, Epoch: e.markerEpoch, Commit: e.committing(), CoordinatorEpoch: m.shard.Epoch(), Number: e.number}
	if e.round != nil && mem.Mutant("retried marker aborts") {
		marker.Commit = false
	}
	e.round = r
	e.timer.Reset(markerTimeout)
	byLeader, missing := m.locate(e.partitions)
	for _, node := range slices.Sorted(maps.Keys(byLeader)) {
		r.calls++
		var resp peer.WriteMarkersResponse
		m.c.config.Net.Call(node, peernet.Service, &peer.WriteMarkersRequest{Marker: marker, Partitions: byLeader[node]}, &resp, func(err error) {
			m.shard.Post(func() { m.marked(e, r, resp.Done, err) })
		})
	}
	if len(missing) > 0 {
		// A deleted topic needs no marker, but without a barrier a new topic looks the same.
		r.calls++
		m.c.config.Barrier(func(err error) {
			_, deleted := m.locate(missing)
			m.shard.Post(func() { m.marked(e, r, deleted, err) })
		})
	}
	if r.calls == 0 {
		e.timer.Reset(r.pause)
	}
}

// locate groups partitions by leader. It leaves out those that have none now.
func (m *machine) locate(ids []wire.PartitionID) (byLeader map[wire.NodeID][]wire.PartitionID, missing []wire.PartitionID) {
	byLeader = map[wire.NodeID][]wire.PartitionID{}
	for _, id := range ids {
		if node, exists := m.c.config.Leader(id); !exists {
			missing = append(missing, id)
		} else if node != wire.NoNode {
			byLeader[node] = append(byLeader[node], id)
		}
	}
	return byLeader, missing
}

// marked takes one response, which may belong to an earlier round or transaction.
func (m *machine) marked(e *entry, r *round, done []wire.PartitionID, err error) {
	if r.number != e.number || !e.ending() {
		return
	}
	if err == nil {
		slices.SortFunc(done, comparePartitions)
		e.partitions = slices.DeleteFunc(e.partitions, func(id wire.PartitionID) bool {
			_, found := slices.BinarySearchFunc(done, id, comparePartitions)
			return found
		})
		m.hold.landed(e)
	}
	if r.calls--; len(e.partitions) == 0 {
		m.complete(e)
	} else if r == e.round && r.calls == 0 {
		e.timer.Reset(r.pause)
	}
}

func (m *machine) complete(e *entry) {
	e.timer.Reset(completionPause)
	e.complete()
	m.hold.landed(e)
	m.c.setActive(e, false)
	waiting := e.parked
	e.round, e.parked = nil, nil
	for _, p := range waiting {
		p.retry()
	}
}
