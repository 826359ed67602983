package wire

import "math"

// PurgeRequest asks a partition's leader to have the bytes of trimmed records removed
// now, from every replica and from the object store. The client repeats it, with the
// response's Before, while anything is Pending. On the peer listener it concerns one replica.
//
//wire:api 68 memory=1
type PurgeRequest struct {
	ID     PartitionID
	Before Offset // at most the log start; -1: the log start
}

// PurgeResponse reports the progress of a PurgeRequest.
//
//wire:text Pending
type PurgeResponse struct {
	Before  Offset
	Pending string // what still holds such bytes; empty once nothing does
	Failed  bool   // Pending is an error, which waiting is unlikely to end
}

// AppendTrimmed appends b without its records below start. The result keeps b's offsets
// and producer, and any remaining records stay in their transaction. A control batch
// is appended unchanged.
func (b Batch) AppendTrimmed(dst []byte, start Offset) ([]byte, error) {
	switch {
	case b.Control() || b.Count() == 0 || b.BaseOffset() >= start:
		return append(dst, b...), nil
	case b.NextOffset() <= start:
		return b.AppendEmpty(dst, true), nil
	}
	d := Decoder{MaxRecords: math.MaxInt32}
	defer d.Release()
	var keep []bool
	err := b.Records(&d, func(r *Record) error {
		keep = append(keep, r.Offset >= start)
		return nil
	})
	switch {
	case err != nil:
		return dst, err
	case !keep[len(keep)-1]: // compaction has removed the later ones
		return b.AppendEmpty(dst, true), nil
	}
	return b.appendSubset(dst, &d, keep, b.Attributes())
}
