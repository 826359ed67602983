package producer

import (
	"math"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// MaxBatches is how many batches a producer may have in flight. As many are
// remembered, so that a retry of any of them is recognised.
const MaxBatches = 5

// A batchMeta identifies one appended batch.
type batchMeta struct {
	seq   int32       // base sequence
	delta int32       // last offset delta; -1 in the placeholder of a Rewind
	base  wire.Offset // -1 if unknown
	crc   uint32      // of the records, or anyCRC
}

// anyCRC stands for the CRC of a batch that compaction has rewritten.
const anyCRC = 0

// last returns the last offset of the batch, -1 if it is no longer known.
func (s batchMeta) last() wire.Offset {
	if s.base < 0 {
		return -1
	}
	return s.base + wire.Offset(s.delta)
}

// A producer is the state of one producer id, including its staged batches.
type producer struct {
	id         wire.ProducerID
	epoch      int16
	kept       uint8 // valid elements of batches
	hasEvicted bool
	lastAppend int64                 // append time in ms; never decreases
	batches    [MaxBatches]batchMeta // the last ones of this epoch, oldest first
	evicted    batchMeta             // the one before those, if hasEvicted; not in snapshots
	txn        producerTxn

	older, newer *producer // neighbours in the State's list
}

// check returns the original if b is a duplicate, or why b may not follow.
func (x *producer) check(b wire.Batch, known bool, r Rules) (original batchMeta, isDup bool, err error) {
	_, epoch, seq := b.Producer()
	switch {
	case b.Control():
		isDup, err = x.checkMarker(b, r)
		return batchMeta{base: -1}, isDup, err
	case epoch < x.epoch:
		return batchMeta{}, false, wire.CodeFencedProducer
	case r.Unsequenced, r.AnySequence && x.kept == 0:
	case !known:
		if seq != 0 && !mem.Mutant("unknown producer accepted") {
			return batchMeta{}, false, wire.CodeUnknownProducer
		}
	default:
		// If a later batch was let in first, the earlier one is missing, not old.
		overtaken := r.AnySequence && x.kept < MaxBatches
		s, dup := x.duplicate(epoch, seq, b.LastOffsetDelta(), b.RecordsCRC())
		if dup && s.base >= 0 && s.crc == anyCRC && r.Unverified != nil {
			return batchMeta{}, false, r.Unverified
		}
		if dup && (s.base >= 0 || !overtaken) {
			return s, true, nil
		}
		if !dup && s.crc != anyCRC { // only the CRC differs
			return batchMeta{}, false, reusedError{s.base}
		}
		if code := x.checkSequence(epoch, seq, b.LastOffsetDelta()); code != wire.CodeOK {
			return batchMeta{}, false, code
		}
	}
	return batchMeta{}, false, x.checkTxn(b, r)
}

// A reusedError is SEQUENCE_REUSED for a batch with exactly the sequences of a stored one.
type reusedError struct{ base wire.Offset }

func (reusedError) Error() string { return wire.CodeSequenceReused.Error() }
func (reusedError) Unwrap() error { return wire.CodeSequenceReused }

// Original returns the base offset of the stored batch, or -1.
func (e reusedError) Original() wire.Offset { return e.base }

// duplicate reports whether the batch with these sequences is in the log, and
// where; base -1 if it is older than what is remembered.
func (x *producer) duplicate(epoch int16, seq, delta int32, crc uint32) (batchMeta, bool) {
	if epoch != x.epoch || x.kept == 0 {
		return batchMeta{}, false
	}
	for _, s := range x.batches[:x.kept] {
		if s.seq == seq && s.delta == delta {
			return s, s.crc == crc || s.crc == anyCRC
		}
	}
	oldest := x.batches[0]
	if x.kept < MaxBatches && oldest.seq == 0 {
		return batchMeta{}, false // every batch of this epoch is remembered
	}
	back := sequenceDistance(oldest.seq, seq)
	return batchMeta{base: -1}, back > 0 && back <= math.MaxInt32/2 && int64(delta) < back
}

// sequenceDistance returns how many sequences b lies before a, 0 to 2^31-1.
func sequenceDistance(a, b int32) int64 { return (int64(a) - int64(b)) & math.MaxInt32 }

// checkSequence returns whether a batch that is not a duplicate may come next.
func (x *producer) checkSequence(epoch int16, seq, delta int32) wire.Code {
	switch {
	case epoch > x.epoch && seq == 0, epoch == x.epoch && seq == x.next():
		return wire.CodeOK
	case epoch == x.epoch && x.overlaps(seq, delta):
		return wire.CodeSequenceReused
	}
	return wire.CodeOutOfOrderSequence
}

// next returns the expected sequence.
func (x *producer) next() int32 {
	if x.kept == 0 {
		return 0
	}
	s := x.batches[x.kept-1]
	return wire.NextSequence(wire.NextSequence(s.seq, s.delta), 1)
}

// overlaps reports whether sequences seq to seq+delta meet a remembered batch.
func (x *producer) overlaps(seq, delta int32) bool {
	for _, s := range x.batches[:x.kept] {
		if sequenceDistance(seq, s.seq) <= int64(s.delta) || sequenceDistance(s.seq, seq) <= int64(delta) {
			return true
		}
	}
	return false
}

// apply records b as the producer's newest batch.
func (x *producer) apply(b wire.Batch, at wire.Offset, time int64) {
	x.lastAppend = max(x.lastAppend, time)
	if b.Control() {
		if m, ok := b.Marker(); ok {
			x.applyMarker(m)
		}
		return
	}
	_, epoch, seq := b.Producer()
	if b.Transactional() && b.Count() > 0 && (!x.txn.open || epoch != x.epoch) {
		x.txn.open, x.txn.first = true, at
	}
	if epoch != x.epoch {
		x.epoch, x.kept = epoch, 0
	}
	crc := b.RecordsCRC()
	if b.Count() <= int(b.LastOffsetDelta()) {
		crc = anyCRC
	}
	if x.hasEvicted = false; x.kept == MaxBatches {
		x.evicted, x.hasEvicted = x.batches[0], true
		copy(x.batches[:], x.batches[1:])
		x.kept--
	}
	x.batches[x.kept] = batchMeta{seq, b.LastOffsetDelta(), at, crc}
	x.kept++
}

// pinned reports whether x must be remembered however long it is idle.
func (x *producer) pinned() bool { return x.txn.open || x.id == wire.ReleaseProducer }
