package queue

import (
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/wire"
)

// A Letter is a dead record. Its Batch is nil if it has left the log.
type Letter struct {
	Pick
	Offset wire.Offset
	Kind   state.Kind
}

// Size returns an upper bound of its length in a dead-letter topic, unless it is near the limit of a batch.
func (l Letter) Size() int {
	const envelopeBytes = 640
	if l.Batch == nil {
		return envelopeBytes
	}
	return len(l.Bytes()) + envelopeBytes
}

// Letters returns dead records in order of offset, as far as the cache has them. All but the first fit maxBytes.
func (q *Queue) Letters(maxBytes int) (letters []Letter) {
	for i := range q.records {
		r := &q.records[i]
		if !r.kind.Dead() {
			continue
		}
		p, gone := q.locate(r, ToMove)
		if p.Batch == nil && !gone {
			break
		}
		p.Deliveries = r.deliveries
		l := Letter{p, r.offset, r.kind}
		if maxBytes -= l.Size(); maxBytes < 0 && len(letters) > 0 {
			break
		}
		letters = append(letters, l)
	}
	return letters
}

// Moved finishes records of Letters. The next state is valid only together with their dead letters.
func (q *Queue) Moved(letters []Letter) {
	for _, l := range letters {
		if i := q.search(l.Offset); i < len(q.records) && q.records[i].offset == l.Offset {
			q.finish(&q.records[i])
		}
	}
	q.changes++
	q.sweep()
}
