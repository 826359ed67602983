package queue

import (
	"slices"

	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// A Letter is a dead record. Its Batch is nil if it has left the log.
type Letter struct {
	Pick
	Offset wire.Offset
	Kind   state.Kind
	Key    uint64 // that waits behind it; 0: none
	Reason string // of the worker
	Range  bool   // it stands for all deleted records of a parked key from Offset on
	parked uint64 // that key
}

// Size returns an upper bound of its length in a dead-letter topic, unless it is near the limit of a batch.
func (l Letter) Size() int {
	const envelopeBytes = 896
	if l.Batch == nil {
		return len(l.Reason) + envelopeBytes
	}
	return len(l.Bytes()) + len(l.Reason) + envelopeBytes
}

// FinishErased finishes the dead records that the log lacks although it has their offsets. Do not call it for a compacted log.
func (q *Queue) FinishErased() {
	for i := range q.window.records {
		if r := &q.window.records[i]; r.kind.Dead() && r.offset >= q.logStart && q.Cache.find(r.offset) != nil {
			if _, gone := q.locate(r, ToMove); gone {
				q.finish(r)
				q.changes++
			}
		}
	}
	q.sweep()
}

// Letters returns dead records, as far as the cache has them: first those without a Batch, and
// then the others in order of offset. They fit maxBytes, unless there is only one.
func (q *Queue) Letters(maxBytes int) []Letter {
	var notices, letters []Letter
	add := func(l Letter) bool {
		maxBytes -= l.Size()
		switch {
		case maxBytes < 0 && len(notices)+len(letters) > 0:
			return false
		case l.Batch == nil:
			notices = append(notices, l)
		default:
			letters = append(letters, l)
		}
		return true
	}
	for i := range q.window.records {
		r := &q.window.records[i]
		if !r.kind.Dead() {
			continue
		}
		p, gone := q.locate(r, ToMove)
		if p.Batch == nil && !gone {
			break
		}
		p.Deliveries = r.deliveries
		if q.rules.Strict && !q.order.covers(r.offset) && !gone { // it died before its key was read
			r.key = p.Ref().Key
		}
		if !add(Letter{Pick: p, Offset: r.offset, Kind: r.kind, Key: r.key, Reason: q.window.reasons[r.offset]}) {
			break
		}
	}
	for _, p := range q.parked.lost {
		l := Letter{Offset: p.From, Kind: state.Deleted, Range: true, parked: p.Key}
		if q.rules.Strict {
			l.Key = p.Key
		}
		if !add(l) {
			break
		}
	}
	return append(notices, letters...)
}

// Moved finishes records of Letters. The next state is valid only together with their dead letters.
func (q *Queue) Moved(letters []Letter) {
	for _, l := range letters {
		if p := q.parked.byKey[l.parked]; l.Range && p != nil && p.lost {
			q.passDeleted(p)
		}
		if r := q.window.at(l.Offset); r != nil && !l.Range {
			q.finish(r)
		}
	}
	q.parked.lost = slices.DeleteFunc(q.parked.lost, func(p *parkedKey) bool { return !p.lost })
	q.changes++
	q.sweep()
}
