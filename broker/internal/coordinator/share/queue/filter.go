package queue

import (
	"github.com/teralog/teralog/broker/internal/coordinator/share/state"
	"github.com/teralog/teralog/internal/schema/recordfilter"
	"github.com/teralog/teralog/wire"
)

// A filter acts on a record only before its first delivery. The cache keeps the records that do not
// match, since an earlier filter may have let them out.

// Filter marks the records of batches that f rules out. It must precede Queue.Add.
func Filter(batches []*Batch, f *recordfilter.QueueFilter) error {
	if f == nil {
		return nil
	}
	var decoder wire.Decoder
	var record recordfilter.Record
	var reader recordfilter.Reader
	for _, b := range batches {
		if b.Stored == nil {
			continue
		}
		b.excluded = make([]bool, len(b.Records))
		decoder.OpenSection(b.Stored, b.Section)
		for i := range b.Records {
			r, err := decoder.Next()
			if err != nil {
				return err
			}
			record.Record = *r
			if reader.Reset(&record); !f.Passes(&reader) {
				b.excluded[i] = true
				b.exclusions++
			}
		}
	}
	return nil
}

// excludes reports whether the filter rules out the i-th record.
func (b *Batch) excludes(i int) bool { return b.excluded != nil && b.excluded[i] }

// dropExcluded finishes the undelivered records that were admitted under another filter, as far as the cache has them.
func (q *Queue) dropExcluded() {
	if q.rules.Filter == nil {
		return
	}
	for i := range q.window.records {
		r := &q.window.records[i]
		if r.kind != state.Available || r.deliveries > 0 || r.mayBeSeen {
			continue
		}
		if b := q.Cache.find(r.offset); b != nil {
			if at, found := b.search(r.offset); found && b.excludes(at) {
				q.noteFiltered(r.offset)
				q.finish(r)
			}
		}
	}
	q.sweep()
}

func (q *Queue) noteFiltered(offset wire.Offset) {
	q.Counts.Filtered++
	q.parked.noteUncounted(offset)
}
