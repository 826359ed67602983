package txn

import (
	"cmp"
	"slices"
	"time"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

var (
	errFenced   = wire.Errorf(wire.CodeFencedProducer, "another producer has taken over the transactional id, or the cluster was restored from a backup")
	errAborted  = wire.Errorf(wire.CodeTxnAborted, "the transaction timed out, an operator aborted it, or a partition may have lost its records")
	errEnded    = wire.Errorf(wire.CodeInvalidTxnState, "the transaction has already ended")
	errNotOpen  = wire.Errorf(wire.CodeInvalidTxnState, "no transaction is open")
	errNotAdded = wire.Errorf(wire.CodeInvalidTxnState, "the partition was not added to an open transaction")
)

type identity struct {
	id    wire.ProducerID
	epoch int16
}

// A cause says why an identity was retired.
type cause uint8

const (
	replaced  cause = iota // by a new instance; its holder must not learn the next
	committed              // by its holder
	aborted                // by its holder
	revoked                // by a time-out, an operator, or its holder's own Init
)

// historyEpochs is how many past epochs state.commits covers.
const historyEpochs = 64

// A state is the replicated state of one transactional id. Its phases:
//
//	Empty, Committed, Aborted -add-> Open -decide-> Committing, Aborting -complete-> Committed, Aborted
type state struct {
	protocol Protocol // of the latest transaction, or as declared since
	instance wire.UUID
	timeout  time.Duration
	updated  int64 // ms

	current  identity
	previous identity
	cause    cause      // of previous
	commits  uint64     // bit i: epoch current.epoch-1-i had one transaction, which committed
	former   []identity // the last of each earlier producer id within commits, oldest first
	history  history    // V1 only

	lossEpoch wire.Epoch // of the shard, when this was saved

	// The latest transaction.
	phase       wire.TxnState
	number      int64
	writer      identity
	markerEpoch int16
	started     int64              // ms
	rewinds     int64              // Config.Rewinds at that time
	partitions  []wire.PartitionID // sorted; once decided, those that lack the marker
	targets     []wire.TopicID     // of its schedules and cancellations, while it is open
	// lossEpochs has that of each partition from when it was added, unless 0, or flushedEach; nil once decided.
	lossEpochs map[wire.PartitionID]wire.Epoch
}

func (s *state) ending() bool { return s.phase == wire.TxnCommitting || s.phase == wire.TxnAborting }

func (s *state) committing() bool {
	return s.phase == wire.TxnCommitting || s.phase == wire.TxnCommitted
}

// check returns why p may not act as the holder of the id.
func (s *state) check(p Producer) error {
	switch id := p.identity(); {
	case id == s.current:
		return nil
	case id != s.previous || s.cause == replaced:
		return errFenced
	case s.cause == revoked:
		return errAborted
	}
	return errEnded
}

// retire moves to the next epoch, or to the producer id spare when the epochs run out.
func (s *state) retire(why cause, spare wire.ProducerID) {
	s.previous, s.cause = s.current, why
	s.commits <<= 1
	if why == committed {
		s.commits |= 1
	}
	if s.current.epoch++; s.current.epoch == wire.MarkerEpoch {
		s.current, s.commits, s.former = identity{id: spare}, 0, nil
	}
	for len(s.former) > 0 && s.current.epoch-s.former[0].epoch > historyEpochs {
		s.former = s.former[1:]
	}
}

// changeID follows retire, and continues the epochs under another producer id. If
// the state comes from a backup, a running producer may hold any later epoch of
// the old id, and would share it with the new instance.
func (s *state) changeID(id wire.ProducerID) {
	if s.current.id == s.previous.id {
		s.former, s.current.id = append(s.former, s.previous), id
	}
}

// fence aborts the open transaction, and leaves the id without a holder. It is for
// a state that has gone back in time. Even an idle producer may have written since,
// and would commit without those records; and as the outcome of its last request
// is unknown, it cannot be told to abort and go on.
func (s *state) fence(spare wire.ProducerID) {
	if s.phase == wire.TxnOpen {
		s.decide(s.protocol, replaced, spare)
	} else {
		s.retire(replaced, spare)
	}
	s.changeID(spare)
	s.instance = wire.UUID{}
}

// idAt returns the producer id that had a recent epoch.
func (s *state) idAt(epoch int16) wire.ProducerID {
	for _, f := range s.former {
		if epoch <= f.epoch {
			return f.id
		}
	}
	return s.current.id
}

// outcome returns how the transaction of a retired V2 identity ended, or TxnEmpty
// if that is forgotten.
func (s *state) outcome(id identity) wire.TxnState {
	age := int(s.current.epoch) - int(id.epoch) - 1
	inHistory := id.id == s.idAt(id.epoch) && 0 <= age && age < historyEpochs
	switch {
	case id == s.previous && s.cause == committed && !inHistory, inHistory && s.commits>>age&1 == 1:
		return wire.TxnCommitted
	case id == s.previous, inHistory:
		return wire.TxnAborted
	}
	return wire.TxnEmpty
}

func comparePartitions(a, b wire.PartitionID) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// union returns a new sorted list. a must be sorted.
func union(a, b []wire.PartitionID) []wire.PartitionID {
	if len(b) == 1 { // leaders add their partitions one by one
		if i, found := slices.BinarySearchFunc(a, b[0], comparePartitions); !found {
			return slices.Concat(a[:i], b, a[i:])
		}
	}
	all := slices.Concat(a, b)
	slices.SortFunc(all, comparePartitions)
	return slices.Compact(all)
}

func (s *state) includes(id wire.PartitionID) bool {
	_, ok := slices.BinarySearchFunc(s.partitions, id, comparePartitions)
	return ok
}

// add opens a transaction if none is open and adds partitions to it, all or none.
func (s *state) add(protocol Protocol, ids []wire.PartitionID, now mem.Now) (changed bool, err error) {
	all := union(s.partitions, ids)
	if len(all) > max(MaxPartitions, len(s.partitions)) {
		return false, wire.Errorf(wire.CodeTxnLimit, "a transaction may write to at most %d partitions", MaxPartitions)
	}
	if len(all) == len(s.partitions) {
		return false, nil
	}
	if s.phase != wire.TxnOpen {
		if s.writer != s.current { // an epoch that V1 has used identifies no transaction
			s.protocol = protocol
		}
		s.phase, s.writer, s.started = wire.TxnOpen, s.current, now.Wall
		s.number++
	}
	s.partitions = all
	return true, nil
}

// decide fixes the outcome of the open transaction, which ends in the given protocol.
// Only a V1 producer that ends its own transaction keeps its epoch.
func (s *state) decide(protocol Protocol, why cause, spare wire.ProducerID) {
	sharedEpoch := s.protocol == V1
	s.targets, s.lossEpochs = nil, nil
	s.protocol, s.phase, s.markerEpoch = protocol, wire.TxnAborting, s.writer.epoch
	if why == committed {
		s.phase = wire.TxnCommitting
	}
	if s.protocol == V1 {
		s.history = s.history.with(s.partitions, why == committed)
	} else {
		s.history = history{}
	}
	if s.protocol == V2 || why == replaced || why == revoked {
		s.markerEpoch++
		s.retire(why, spare)
		if sharedEpoch {
			s.commits &^= 1 // its earlier transactions may have aborted
		}
	}
}

func (s *state) complete() {
	s.partitions = nil
	if s.committing() {
		s.phase = wire.TxnCommitted
	} else {
		s.phase = wire.TxnAborted
	}
}

// resolve answers a leader that has a transaction open; see peer.ResolveTxnResponse.
func (s *state) resolve(q peer.ResolveTxnRequest) wire.TxnState {
	id := identity{q.Producer, q.Epoch}
	switch {
	case id == s.writer && (s.ending() || s.includes(q.Partition)):
		return wire.TxnOpen
	case id == s.writer && !s.phase.Active() && q.Previous+1 == s.number:
		return s.phase
	case s.protocol == V2:
		return s.outcome(id)
	}
	return wire.TxnEmpty // V1 transactions share an epoch, so an older one cannot be identified
}

const stateVersion uint8 = 0

func (s *state) encode() []byte {
	b := make([]byte, 0, 128+12*len(s.partitions))
	b = append(b, stateVersion, byte(s.protocol), byte(s.cause), byte(s.phase))
	b = append(b, s.instance[:]...)
	for _, id := range []identity{s.current, s.previous, s.writer} {
		b = wire.Append16(wire.Append64(b, id.id), id.epoch)
	}
	for _, n := range []int64{int64(s.timeout), s.updated, int64(s.commits), s.number, s.started} {
		b = wire.Append64(b, n)
	}
	b = wire.AppendCount(wire.Append16(b, s.markerEpoch), len(s.partitions))
	for _, id := range s.partitions {
		b = wire.Append32(wire.Append64(b, id.Topic), id.Partition)
	}
	b = wire.AppendCount(s.history.append(b), len(s.former))
	for _, f := range s.former {
		b = wire.Append16(wire.Append64(b, f.id), f.epoch)
	}
	return wire.Append64(wire.Append32(b, s.lossEpoch), s.rewinds)
}

func decodeState(b []byte) (s state, err error) {
	r := wire.NewReader(b)
	if v := r.U8(); v != stateVersion {
		r.Failf("transaction record of version %d", v)
	}
	s.protocol, s.cause, s.phase, s.instance = Protocol(r.U8()), cause(r.U8()), wire.TxnState(r.U8()), r.UUID()
	for _, id := range []*identity{&s.current, &s.previous, &s.writer} {
		*id = identity{wire.ProducerID(r.I64()), r.I16()}
	}
	s.timeout, s.updated, s.commits, s.number, s.started = time.Duration(r.I64()), r.I64(), r.U64(), r.I64(), r.I64()
	s.markerEpoch = r.I16()
	for range r.Count(12) {
		s.partitions = append(s.partitions, wire.PartitionID{Topic: wire.TopicID(r.U64()), Partition: r.I32()})
	}
	s.history = decodeHistory(r)
	if r.Left() > 0 {
		for range r.Count(10) {
			s.former = append(s.former, identity{wire.ProducerID(r.I64()), r.I16()})
		}
	}
	if r.Left() > 0 {
		s.lossEpoch, s.rewinds = wire.Epoch(r.I32()), r.I64()
	}
	if s.hasTargets() {
		s.targets = []wire.TopicID{AnyTopic}
		if r.Left() > 0 {
			s.targets = readTopics(r)
		}
	}
	if r.Left() > 0 {
		for _, id := range s.partitions {
			setEpoch(&s.lossEpochs, id, decodeLossEpoch(r.Varint()))
		}
	}
	return s, r.Finish()
}
