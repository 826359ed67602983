package wire

import (
	"cmp"
	"math"
	"slices"
)

// An ErasedRecord names a record without any of its content. Offsets are used again after
// a promotion or a restore, so the other fields tell it from another record at the same offset.
type ErasedRecord struct {
	Offset     Offset
	AppendTime int64 // of its batch, in ms; NotStored if only its copies are known
	Time       int64 // its own, in ms, which its retries and dead letters repeat
	Batch      int64 // the Identity of its batch
}

// Identity returns a checksum of b's offsets, producer and sequence, which every copy and every thinned form of b keeps.
// It tells apart the batches that two clusters have appended in the same millisecond, since each draws its producer ids at random.
func (b Batch) Identity() int64 {
	var buf [32]byte
	producer, epoch, sequence := b.Producer()
	fields := Append64(Append64(Append64(buf[:0], b.BaseOffset()), b.NextOffset()), producer)
	return int64(crcOf(Append32(Append32(fields, int32(epoch)), sequence)))
}

// Position returns the name of r, a record of b.
func (b Batch) Position(r *Record) ErasedRecord {
	return ErasedRecord{r.Offset, b.AppendTime(), r.Time, b.Identity()}
}

// Erased returns the name of a delayed record that an erasure cancels. Its offset is -1.
func (id DelayID) Erased() ErasedRecord { return ErasedRecord{-1, NotStored, id.Due, id.Serial} }

// Delay is the inverse of DelayID.Erased.
func (r ErasedRecord) Delay(target PartitionID) (_ DelayID, ok bool) {
	return DelayID{target, r.Time, r.Batch}, r.Offset == -1
}

// NotStored is the AppendTime of a record that has left its topic, or was not found there.
const NotStored int64 = math.MinInt64

// ErasedRecords are those of one partition, sorted and without repeats.
type ErasedRecords []ErasedRecord

// SortErased sorts records in place and removes repeats.
func SortErased(records []ErasedRecord) ErasedRecords {
	slices.SortFunc(records, func(a, b ErasedRecord) int {
		return cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.AppendTime, b.AppendTime), cmp.Compare(a.Time, b.Time), cmp.Compare(a.Batch, b.Batch))
	})
	return slices.Compact(records)
}

// Within returns the records in [from, to).
func (e ErasedRecords) Within(from, to Offset) ErasedRecords {
	search := func(e ErasedRecords, at Offset) int {
		i, _ := slices.BinarySearchFunc(e, at, func(r ErasedRecord, at Offset) int { return cmp.Compare(r.Offset, at) })
		return i
	}
	e = e[search(e, from):]
	return e[:search(e, to)]
}

// Has reports whether r is one of the records.
func (e ErasedRecords) Has(r ErasedRecord) bool {
	return slices.Contains(e.Within(r.Offset, r.Offset+1), r)
}

// Stored returns a copy of the records that have a place in the log.
func (e ErasedRecords) Stored() ErasedRecords {
	return slices.DeleteFunc(slices.Clone(e), func(r ErasedRecord) bool { return r.AppendTime == NotStored })
}

// AppendErased appends the verified batch b without the erased records, and returns how many it has left out.
// If that is none, it appends nothing. The result keeps b's offsets, producer, sequence and transaction.
func (b Batch) AppendErased(dst []byte, erased ErasedRecords) (_ []byte, removed int, _ error) {
	inBatch := func(r ErasedRecord) bool { return r.AppendTime == b.AppendTime() }
	erased = erased.Within(b.BaseOffset(), b.NextOffset())
	if b.Control() || b.Count() == 0 || !slices.ContainsFunc(erased, inBatch) {
		return dst, 0, nil
	}
	d := Decoder{MaxRecords: math.MaxInt32}
	defer d.Release()
	keep, identity := make([]bool, 0, b.Count()), b.Identity()
	err := b.Records(&d, func(r *Record) error {
		goes := erased.Has(ErasedRecord{r.Offset, b.AppendTime(), r.Time, identity})
		if keep = append(keep, !goes); goes {
			removed++
		}
		return nil
	})
	if err != nil || removed == 0 {
		return dst, 0, err
	}
	dst, err = b.AppendThinned(dst, &d, keep)
	return dst, removed, err
}

// AppendThinned appends b with only the records whose entry in keep is true. d has just read all records of b
// without error. The result keeps b's offsets, producer and sequence, and its transaction unless it is empty.
func (b Batch) AppendThinned(dst []byte, d *Decoder, keep []bool) ([]byte, error) {
	if !slices.Contains(keep, true) {
		return b.AppendEmpty(dst, true), nil
	}
	return b.appendSubset(dst, d, keep, b.Attributes())
}
