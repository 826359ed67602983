package txn

import (
	"sync/atomic"

	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// A ListFunc calls visit, one call at a time, for what transactions have staged in
// the loaded shards of a coordinator, and then done. It may repeat a transaction.
type ListFunc func(visit func(shard int32, producer wire.ProducerID, number int64), done func())

// A StagedSweep does for the group or the delay coordinator what Participant.Sweep
// does for partitions: it ends the staged entries that no transaction coordinator will.
type StagedSweep struct {
	Participant *Participant
	Topic       wire.TopicID // a key of Participant.Internal
	List        ListFunc
	// Resolved reports that a transaction has been ended in a shard.
	Resolved func(shard int32, outcome wire.TxnState)

	running atomic.Bool        // guards the fields below
	seen    map[stagedTxn]bool // by the last sweep
	next    int                // where it stopped asking
}

type stagedTxn struct {
	shard    int32
	producer wire.ProducerID
	number   int64
}

// Run asks about the transactions that have stayed staged since the last call.
func (s *StagedSweep) Run() {
	if s.running.Swap(true) {
		return
	}
	seen := map[stagedTxn]bool{}
	var overdue []stagedTxn
	s.List(func(shard int32, producer wire.ProducerID, number int64) {
		t := stagedTxn{shard, producer, number}
		if s.seen[t] && !seen[t] {
			overdue = append(overdue, t)
		}
		seen[t] = true
	}, func() {
		defer s.running.Store(false)
		s.seen = seen
		for range min(len(overdue), maxSweepCalls) {
			s.next = (s.next + 1) % len(overdue)
			s.resolve(overdue[s.next])
		}
	})
}

// resolve ends t, unless its coordinator is going to. The next sweep retries a failure.
func (s *StagedSweep) resolve(t stagedTxn) {
	a := s.Participant
	node := a.Coordinator(ShardOf(t.producer))
	if node == wire.NoNode {
		return
	}
	req := &peer.ResolveTxnRequest{Producer: t.producer, Previous: t.number - 1, Partition: wire.PartitionID{Topic: s.Topic, Partition: t.shard}}
	var resp peer.ResolveTxnResponse
	a.Net.Call(node, peernet.Service, req, &resp, func(err error) {
		if err != nil || resp.State.Active() {
			return
		}
		// If the real outcome has arrived meanwhile, this one has no effect.
		a.Internal[s.Topic](t.shard, t.producer, t.number, resp.State == wire.TxnCommitted, func(err error) {
			if err == nil {
				s.Resolved(t.shard, resp.State)
			}
		})
	})
}

// resolveStaged answers a StagedSweep. Staged entries have no producer epoch, so
// only the latest transaction can be identified. Numbers repeat after a loss, but
// under another producer id.
func (s *state) resolveStaged(producer wire.ProducerID, number int64) wire.TxnState {
	switch {
	case producer != s.writer.id || number != s.number:
		return wire.TxnEmpty
	case s.phase.Active():
		return wire.TxnOpen
	}
	return s.phase
}
