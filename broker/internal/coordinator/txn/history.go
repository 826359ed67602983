package txn

import (
	"math/bits"

	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

const (
	historyLength        = 64
	maxHistoryPartitions = 1024 // beyond it the history starts again
)

// A history describes the last decided transactions of a V1 producer. These share
// an epoch, so nothing in a batch says which one it belongs to. In each bit set,
// bit 0 stands for the newest.
type history struct {
	length     uint8
	commits    uint64
	partitions []wire.PartitionID // sorted
	uses       map[wire.PartitionID]uint64
}

// with returns the history after one more transaction.
func (h history) with(ids []wire.PartitionID, commit bool) history {
	next := history{length: min(h.length+1, historyLength), commits: h.commits << 1, uses: map[wire.PartitionID]uint64{}}
	if commit {
		next.commits |= 1
	}
	for _, id := range ids {
		next.uses[id] = 1
	}
	for _, id := range union(h.partitions, ids) {
		if uses := next.uses[id] | h.uses[id]<<1; uses != 0 {
			next.partitions, next.uses[id] = append(next.partitions, id), uses
		}
	}
	if len(next.partitions) > maxHistoryPartitions {
		return history{}
	}
	return next
}

// identify finds the V1 transaction that is open in a partition which may have
// lost markers: it is the first to include the partition after the last marker there.
func (s *state) identify(q peer.ResolveTxnRequest) (outcome wire.TxnState, number int64) {
	decided, current := s.number, s.phase == wire.TxnOpen && s.includes(q.Partition)
	if s.phase == wire.TxnOpen {
		decided--
	}
	since := decided - q.Previous
	if q.Previous+1 == s.number {
		if outcome = s.resolve(q); outcome != wire.TxnEmpty {
			return outcome, s.number
		}
	}
	if since < 0 || since > int64(s.history.length) {
		return wire.TxnEmpty, 0
	}
	uses := s.history.uses[q.Partition] & (1<<since - 1)
	age := bits.Len64(uses) - 1
	switch {
	case uses == 0 && current:
		return wire.TxnOpen, 0
	case uses == 0:
		return wire.TxnEmpty, 0
	case q.Previous == 0 && (current || bits.OnesCount64(uses) > 1):
		return wire.TxnEmpty, 0 // the partition may have forgotten an idle producer's marker
	case s.history.commits>>age&1 == 1:
		return wire.TxnCommitted, decided - int64(age)
	}
	return wire.TxnAborted, decided - int64(age)
}

func (h history) append(b []byte) []byte {
	b = wire.AppendCount(wire.Append64(append(b, h.length), h.commits), len(h.partitions))
	for _, id := range h.partitions {
		b = wire.Append64(wire.Append32(wire.Append64(b, id.Topic), id.Partition), h.uses[id])
	}
	return b
}

func decodeHistory(r *wire.Reader) (h history) {
	if r.Left() == 0 {
		return h
	}
	h.length, h.commits, h.uses = r.U8(), r.U64(), map[wire.PartitionID]uint64{}
	for range r.Count(20) {
		id := wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()}
		h.partitions, h.uses[id] = append(h.partitions, id), r.U64()
	}
	return h
}
