package storage

import (
	"math"
	"slices"

	"github.com/teralog/teralog/storage/internal/keymap"
	"github.com/teralog/teralog/storage/internal/producer"
	"github.com/teralog/teralog/wire"
)

// A recordFilter decides what one compaction pass keeps. It first learns the keys
// of the uncompacted batches, then filters all batches up to their end.
//
// A pass removes aborted batches and clears the transactional flag of committed
// ones. So once every replica has compacted past a marker, no copy of the log
// depends on it, and it expires like a tombstone.
type recordFilter struct {
	view          *View
	latest        *keymap.Map
	seen          *keymap.Filter // if not nil, latest holds only the keys that occur twice
	from, to      wire.Offset    // the offsets whose keys are in latest
	horizon       wire.Offset    // tombstones below it have expired
	markerHorizon wire.Offset    // at most horizon
	producers     map[wire.ProducerID]producer.Retained
	unstable      map[wire.ProducerID]wire.Offset // see watchUnstable; the last batch learned of each, or 0

	expiring wire.Offset // the first tombstone or marker kept for being at or above horizon
	removed  int64       // records
	kept     summarizer  // of the current group

	// Scratch space for one batch.
	decoder wire.Decoder
	keys    []keymap.Key
	keyed   []keyedRecord // parallel to keys
	keep    []bool
	out     []byte
}

type keyedRecord struct {
	index, delta int32 // within the batch: its number, and its offset less the base
	tombstone    bool
}

// watchUnstable finds the producers whose remembered batches may all be truncated. Their
// last batch in the pass keeps its sequence, from which they would then continue.
func (f *recordFilter) watchUnstable(stable wire.Offset) {
	f.unstable = map[wire.ProducerID]wire.Offset{}
	for id, p := range f.producers {
		if stable <= p.BatchesFrom && p.BatchesFrom < f.view.End() {
			f.unstable[id] = 0
		}
	}
}

// learn adds the keys of the next batch, or returns false if they may not fit.
func (f *recordFilter) learn(b wire.Batch) bool {
	if b.NextOffset() <= f.from { // compacted already, so it supersedes nothing
		if !b.Control() && f.decode(b) {
			f.seen.Repeated(f.keys)
		}
		return true
	}
	if b.Count() > f.latest.Free() || b.NextOffset()-f.from >= math.MaxUint32 {
		return false
	}
	if !b.Control() && !f.view.isAborted(b) && f.decode(b) {
		if f.seen != nil {
			f.keys = f.seen.Repeated(f.keys)
		}
		f.latest.Prefetch(f.keys)
		for _, k := range f.keys {
			f.latest.Put(k)
		}
	}
	id, _, _ := b.RestoreProducer().Producer()
	if _, unstable := f.unstable[id]; unstable && !b.Control() {
		f.unstable[id] = b.BaseOffset()
	}
	f.to = b.NextOffset()
	return true
}

func (v *View) isAborted(b wire.Batch) bool {
	return b.Transactional() && slices.ContainsFunc(v.Aborted(nil, b.BaseOffset(), b.NextOffset()), func(a wire.AbortedTxn) bool { return a.Covers(b) })
}

// decode hashes the keys of b and reports whether all its records are well formed.
func (f *recordFilter) decode(b wire.Batch) bool {
	f.keys, f.keyed = f.keys[:0], f.keyed[:0]
	base, index := b.BaseOffset(), int32(0)
	err := b.Records(&f.decoder, func(r *wire.Record) error {
		if r.Key != nil {
			f.keys = append(f.keys, f.latest.Hash(r.Key, clamp(int64(r.Offset-f.from+1))))
			f.keyed = append(f.keyed, keyedRecord{index, int32(r.Offset - base), r.Value == nil})
		}
		index++
		return nil
	})
	return err == nil
}

// apply returns what replaces b, valid until the next call; b itself if it stays.
func (f *recordFilter) apply(b wire.Batch) (wire.Batch, error) {
	if b.NextOffset() > f.to || b.Control() && f.keepsControl(b) {
		f.kept.abandon() // a later pass must judge b
		return b, nil
	}
	kept := 0
	if !b.Control() && !f.view.isAborted(b) {
		kept = f.choose(b)
	}
	f.removed += int64(b.Count() - kept)
	var err error
	switch {
	case kept == 0:
		id, _, _ := b.RestoreProducer().Producer()
		p, live := f.producers[id]
		if last, unstable := f.unstable[id]; unstable {
			p.BatchesFrom = last
		}
		keepProducer := live && !b.Control() && b.BaseOffset() >= p.BatchesFrom
		if keepProducer {
			f.kept.abandon() // a later pass drops the producer
		}
		f.out = b.AppendEmpty(f.out[:0], keepProducer)
	case kept == b.Count() && !b.Transactional():
		return b, nil
	default:
		f.out, err = b.AppendCompacted(f.out[:0], &f.decoder, f.keep)
	}
	return f.out, err
}

// choose sets keep for the records of b and returns how many stay. Records without
// a key stay, and so does all of a batch that cannot be decoded.
func (f *recordFilter) choose(b wire.Batch) int {
	kept := b.Count()
	f.keep = slices.Grow(f.keep[:0], kept)[:kept]
	for i := range f.keep {
		f.keep[i] = true
	}
	if !f.decode(b) {
		return kept
	}
	f.latest.Prefetch(f.keys)
	for i, r := range f.keyed {
		at := b.BaseOffset() + wire.Offset(r.delta)
		if f.latest.Superseded(f.keys[i]) || r.tombstone && f.hasExpired(at) {
			f.keep[r.index] = false
			kept--
		} else {
			f.kept.addRecord(f.keys[i], at, r.tombstone)
		}
	}
	return kept
}

func (f *recordFilter) keepsControl(b wire.Batch) bool {
	m, ok := b.Marker()
	if p, live := f.producers[m.Producer]; !ok || live && (m.Number >= p.Marker || m.Number == 0) {
		return true
	}
	return !f.hasExpired(b.BaseOffset()) || b.BaseOffset() >= f.markerHorizon
}

// hasExpired reports whether the tombstone or marker at an offset may go, and
// otherwise notes that it waits.
func (f *recordFilter) hasExpired(at wire.Offset) bool {
	if at >= f.horizon {
		f.expiring = min(f.expiring, at)
	}
	return at < f.horizon
}
