package storage

import (
	"slices"

	"github.com/teralog/teralog/wire"
)

// maxSkipped bounds the batches that Backlog examines in search of a readable record.
const maxSkipped = 1 << 14

// A Backlog is what a consumer has yet to read.
type Backlog struct {
	Records int64
	Bytes   int64 // as stored, in whole batches
	Oldest  int64 // append time of the first record, in ms
}

// Backlog measures the offsets in [from, bound). It is zero if they hold only
// markers, aborted records and gaps left by compaction. Beyond the first
// exactBatches every offset counts as a record, so the cost does not grow with the
// backlog. It may wait for the disk.
func (v *View) Backlog(from, bound wire.Offset, exactBatches int) (Backlog, error) {
	var total Backlog
	for n := 0; from < bound; n++ {
		r, err := v.Find(from, bound, 1)
		if err != nil || r.Len == 0 {
			return total, err
		}
		records, appended, err := v.readableIn(&r, from)
		r.Done()
		if err != nil {
			return total, err
		}
		last := n == maxSkipped || n >= exactBatches && total.Records > 0
		if total.Records == 0 && (records > 0 || last) {
			total.Oldest = appended
		}
		if last {
			total.Records += int64(bound - from)
			total.Bytes += max(r.bytesToEnd()-r.v.bytesFrom(bound), r.Len)
			break
		}
		if records > 0 {
			total.Records += records
			total.Bytes += r.Len
		}
		from = r.Next
	}
	return total, nil
}

// Unread skips the markers, aborted records and gaps at from, and returns the offset that it has
// reached and the bytes from there to the log end. It skips nothing at or beyond stable, and a
// bounded number of batches in one call. It may wait for the disk.
func (v *View) Unread(from, stable wire.Offset) (first wire.Offset, bytes int64, err error) {
	for n := 0; from < v.End(); n++ {
		r, err := v.Find(from, v.End(), 1)
		if err != nil || r.Len == 0 {
			return from, 0, err
		}
		records := int64(1)
		if from < stable && n < maxSkipped {
			records, _, err = v.readableIn(&r, from)
		}
		r.Done()
		if records > 0 || err != nil {
			return from, r.bytesToEnd(), err
		}
		from = r.Next
	}
	return from, 0, nil
}

// readableIn counts the readable records at or after from in r, which is one batch.
func (v *View) readableIn(r *Range, from wire.Offset) (records, appended int64, err error) {
	b := make(wire.Batch, wire.HeaderSize)
	if _, err := r.R.ReadAt(b, r.Off); err != nil {
		return 0, 0, storageError(err)
	}
	aborted := b.Transactional() && slices.ContainsFunc(v.Aborted(nil, r.First, r.Next), func(a wire.AbortedTxn) bool { return a.Covers(b) })
	switch {
	case b.Control() || aborted || b.Count() == 0:
		return 0, b.AppendTime(), nil
	case from == r.First || b.Count() == int(r.Next-r.First):
		return min(int64(b.Count()), int64(r.Next-from)), b.AppendTime(), nil
	}
	// Only the records themselves say which offsets compaction has left.
	b = make(wire.Batch, r.Len)
	if _, err := r.R.ReadAt(b, r.Off); err != nil {
		return 0, 0, storageError(err)
	}
	if err := b.Verify(); err != nil {
		return 0, 0, err
	}
	decoder := wire.Decoder{MaxRecords: wire.MaxRecordsBytes}
	defer decoder.Release()
	err = b.Records(&decoder, func(record *wire.Record) error {
		if record.Offset >= from {
			records++
		}
		return nil
	})
	return records, b.AppendTime(), err
}

// bytesToEnd returns the length of the log from the start of r on.
func (r *Range) bytesToEnd() int64 {
	bytes := -r.Off
	for i := r.v.holds(r.First); i <= len(r.v.sealed); i++ {
		_, x := r.v.picture(i)
		bytes += x.Size()
	}
	return bytes
}

// bytesFrom returns the length of the log from an offset on, or 0 if that is unknown.
func (v *View) bytesFrom(at wire.Offset) int64 {
	r, err := v.Find(at, v.End(), 1)
	if err != nil || r.Len == 0 {
		return 0
	}
	defer r.Done()
	return r.bytesToEnd()
}
