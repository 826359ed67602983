package producer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/wire"
)

// Before returns a new State with only the remembered batches below an offset, and
// no transactions.
func (p *State) Before(at wire.Offset) *State {
	state := New(Limits{time.Duration(p.retention) * time.Millisecond, p.max})
	for x := p.oldest; x != nil; x = x.newer {
		old := &producer{id: x.id, epoch: x.epoch, lastAppend: x.lastAppend, batches: x.batches}
		for old.kept < x.kept && x.batches[old.kept].base < at {
			old.kept++
		}
		// All remembered batches may be in flight, and be lost with this leader.
		if old.kept == 0 && x.kept == MaxBatches && x.hasEvicted && x.evicted.base < at {
			old.batches[0], old.kept = x.evicted, 1
		}
		if old.kept > 0 {
			state.insert(old)
		}
	}
	return state
}

// InheritMarkers gives p, the state at an earlier offset, the epochs and numbers of
// the replicated markers that current knows. Without them a late copy of a marker
// would end its producer's next transaction.
func (p *State) InheritMarkers(current *State) {
	for x := current.oldest; x != nil; x = x.newer {
		unreplicated := func(e endedTxn) bool { return e.producer == x.id || e.producer == wire.NoProducer }
		old := p.byID[x.id]
		if old != nil {
			p.remove(old) // and insert it again, to keep the order of last appends
		}
		if x.txn.number > 0 && !slices.ContainsFunc(current.txns.ended, unreplicated) {
			old = cmp.Or(old, &producer{id: x.id, epoch: x.epoch, lastAppend: x.lastAppend})
			old.txn = producerTxn{coordinator: x.txn.coordinator, number: x.txn.number}
		}
		if old != nil {
			p.insert(old)
		}
	}
}

// A Rewind carries sequences across a truncation.
//
// A truncation rebuilds the state from a snapshot and the log. Neither knows a
// producer whose remembered batches are all cut, if retention has deleted its
// earlier ones. That producer resends the cut batches, so its next sequence is
// carried over, as a placeholder batch of no records.
type Rewind struct {
	producers []*producer                     // as they were before their remembered batches, by last append
	firstBase map[wire.ProducerID]wire.Offset // of their oldest remembered batch; absent once ruled out
}

// Rewind finds the producers that lose all remembered batches in a truncation to an
// offset. The caller then passes every batch that will be removed to Cut.
func (p *State) Rewind(to wire.Offset) Rewind {
	r := Rewind{firstBase: map[wire.ProducerID]wire.Offset{}}
	for x := p.oldest; x != nil; x = x.newer {
		first := x.batches[0]
		allCut := first.base >= to || first.delta < 0
		if x.kept == 0 || first.seq == 0 || !allCut || x.id == wire.ReleaseProducer {
			continue
		}
		rewound := &producer{id: x.id, epoch: x.epoch, lastAppend: x.lastAppend, kept: 1}
		rewound.batches[0] = batchMeta{seq: first.seq, delta: -1, base: -1}
		r.producers = append(r.producers, rewound)
		r.firstBase[x.id] = first.base
	}
	return r
}

// Cut rules out the producer of b if b is older than its remembered batches. With too
// high a sequence, a retry of b would be acknowledged as a duplicate.
func (r Rewind) Cut(b wire.Batch) {
	id, _, _ := b.RestoreProducer().Producer()
	if base, ok := r.firstBase[id]; ok && b.BaseOffset() < base {
		delete(r.firstBase, id)
	}
}

// KeepRewound adds the sequences of r that the rebuilt state lacks, and reports
// whether there were any.
func (p *State) KeepRewound(r Rewind) (changed bool) {
	for _, rewound := range r.producers {
		if _, ok := r.firstBase[rewound.id]; !ok {
			continue
		}
		switch x := p.byID[rewound.id]; {
		case x == nil:
			own := *rewound
			p.insert(&own)
			changed = true
		case x.kept == 0 && x.epoch == rewound.epoch:
			x.kept, x.batches = rewound.kept, rewound.batches
			changed = true
		}
	}
	return changed
}

// Empty reports whether r carries no sequence.
func (r Rewind) Empty() bool { return len(r.firstBase) == 0 }

// Clone returns a copy whose Cut leaves r unchanged.
func (r Rewind) Clone() Rewind { return Rewind{r.producers, maps.Clone(r.firstBase)} }

// AddTo is KeepRewound for an encoded State, whose transactions stay as they are. It
// returns nil if there is nothing to add, or the snapshot is invalid.
func (r Rewind) AddTo(snapshot []byte, limits Limits) []byte {
	p, id, at, err := Decode(snapshot, limits)
	if err != nil {
		return nil
	}
	txns := snapshot[len(p.encodeProducers(id, at)):]
	if !p.KeepRewound(r) {
		return nil
	}
	return append(p.encodeProducers(id, at), txns...)
}
