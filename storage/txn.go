package storage

import (
	"fmt"
	"unsafe"

	"github.com/teralog/teralog/wire"
)

// Rules adjust the checks of one write. The zero value is a native write
// outside a transaction, or within one that is already open in the partition.
type Rules struct {
	// AnySequence lets a producer with no known batch start at any sequence, as
	// Kafka does. A retry older than the producer retention is then appended again.
	AnySequence bool
	// Unsequenced skips sequence checks and duplicate detection, for
	// transactional batches that a coordinator writes on a producer's behalf.
	Unsequenced bool
	// StaleRouting refuses the batch with STALE_ROUTING unless it is a duplicate.
	StaleRouting bool
	// Conditional appends the batch only at Offset; elsewhere it gets a *Conflict.
	Conditional bool
	// Offset is also, for a marker with number 0, the first offset of the
	// transaction to end. The marker has no effect on any other.
	Offset wire.Offset
	// Txn is the number of the transaction that, according to its coordinator,
	// includes this partition. Only such a write may open a transaction, and only
	// until the marker with that number is in the log. A marker with Txn only
	// records the number before it, and never ends a transaction.
	Txn int64
	// Refusal, if not nil, is the error for a batch that would be appended, or that follows a gap
	// in its producer's sequence. A duplicate still gets its original's result.
	Refusal error
	// Unverified, if not nil, is the error for a batch that would count as a duplicate by its sequences
	// alone, because the stored one lacks records.
	Unverified error
	// Thinned, if not nil, is what the caller appends in place of the batch: a result of its AppendThinned.
	Thinned wire.Batch
}

// A Conflict refuses a conditional append. It wraps wire.CodeConflict.
type Conflict struct{ Expected, End wire.Offset }

func (c *Conflict) Error() string { return c.Unwrap().Error() }

// Unwrap returns the conflict as a *wire.Error.
func (c *Conflict) Unwrap() error {
	return &wire.Error{Code: wire.CodeConflict, Message: fmt.Sprintf("the partition ends at offset %d, not %d", c.End, c.Expected)}
}

// An OpenTxn is a transaction with records in the log but no marker.
type OpenTxn struct {
	Producer wire.ProducerID
	Epoch    int16
	First    wire.Offset
	Since    int64 // append time of its first batch, ms
	// Previous is the number of the producer's last marker in this log, 0 if none.
	Previous int64
}

// OpenTxns returns the transactions without a marker, oldest first. The caller
// must not change the slice.
func (v *View) OpenTxns() []OpenTxn {
	// This avoids a copy. The pointer conversion compiles only while both types
	// have the same fields.
	open := v.txns.Open()
	return unsafe.Slice((*OpenTxn)(unsafe.SliceData(open)), len(open))
}

// Stable returns the last stable offset for the high watermark hw: every
// transaction that begins below it has its marker below hw. The owner calls it
// whenever hw moves, which also frees the record of those transactions.
func (l *Log) Stable(hw wire.Offset) wire.Offset { return l.producers.Stable(l.start, hw) }

// Aborted appends the aborted transactions that overlap the offsets from to to,
// exclusive, in the order of their markers. The list is complete if to is at
// most the last stable offset. It does not read the disk.
func (v *View) Aborted(dst []wire.AbortedTxn, from, to wire.Offset) []wire.AbortedTxn {
	return v.txns.Aborted(dst, from, to)
}

// forgetAborted hides the aborted transactions whose markers lie below an offset.
func (l *Log) forgetAborted(below wire.Offset) {
	if l.producers.ForgetAborted(below) {
		l.publish()
	}
}
