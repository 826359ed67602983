package sender

import (
	"fmt"
	"slices"

	"github.com/teralog/teralog/wire"
)

// splittable reports whether err refuses b for its size, and smaller batches can safely
// replace it.
func (b *batch) splittable(err error) bool {
	return wire.CodeOf(err) == wire.CodeTooLarge && b.count > 1 && !b.inDoubt
}

// split replaces b with smaller batches of the same records, and lowers the topic's limit.
// Each record keeps its sequence number, so later batches are unaffected. newBatch returns
// an empty batch; the caller frees b.
//
// The broker does not state its limit, and compression differs by batch, so each split
// halves the size. That ends with single records at the latest.
func (q *queue) split(b *batch, newBatch func() *batch) {
	whole := wire.Batch(b.buf.B)
	q.topic.batchBytes = min(q.topic.batchBytes, (wire.HeaderSize+whole.RecordsLength())/2)

	var pieces []*batch
	var last *batch
	seq := b.seq
	d := wire.Decoder{Pool: q.topic.pool}
	defer d.Release()
	err := whole.Records(&d, func(r *wire.Record) error {
		n := Cost(&Record{Key: r.Key, Value: r.Value, Headers: r.Headers})
		if last == nil || !last.fits(n) {
			last = newBatch()
			last.state, last.created, last.attempts, last.err = ready, b.created, b.attempts, b.err
			last.seq, last.numbered, last.routing = seq, b.numbered, b.routing
			pieces = append(pieces, last)
		}
		if ok, err := last.builder.Add(r.Time, r.Key, r.Value, r.Headers); !ok {
			return fmt.Errorf("a record of cost %d does not fit: %v", n, err)
		}
		last.count++
		last.cost += n
		seq = wire.NextSequence(seq, 1)
		return nil
	})
	if err != nil {
		panic(fmt.Sprintf("BUG: %s: split a batch of %d records: %v", q.id, b.count, err))
	}
	from := int32(0)
	for _, piece := range pieces {
		piece.callbacks = b.callbacks.slice(from, from+piece.count)
		from += piece.count
	}
	i := slices.Index(q.batches, b)
	q.batches = slices.Replace(q.batches, i, i+1, pieces...)
}
