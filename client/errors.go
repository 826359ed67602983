package client

import (
	"errors"
	"fmt"

	"github.com/teralog/teralog/client/internal/retry"
	"github.com/teralog/teralog/client/internal/sender"
	"github.com/teralog/teralog/wire"
)

var (
	// ErrIndefinite is wrapped by the error of a record that may be in the
	// log, or may still appear there, although it was never acknowledged. Any
	// other error of Produce means that the record will never be in the log.
	ErrIndefinite = retry.ErrIndefinite

	// ErrUnanswered is wrapped by the error of an admin change that may have been
	// applied although no broker confirmed it. Any other error means that it was not
	// applied.
	ErrUnanswered = errors.New("the outcome is not known: the change may have been made or be under way")

	// ErrOtherCluster is wrapped by the error of a connection to a broker of another
	// cluster than the first that the client reached. Only a new Client can use that one.
	ErrOtherCluster = errors.New("the broker belongs to another cluster")

	// ErrTimeout says that the delivery timeout of a record passed.
	ErrTimeout = retry.ErrTimeout

	// ErrBufferFull is what TryProduce returns when the record does not fit
	// into the buffer now.
	ErrBufferFull = sender.ErrBufferFull

	// ErrClosed is returned by everything that is used after its Close.
	ErrClosed = sender.ErrClosed

	// ErrEnd is returned by Poll once every assigned range has been read. A
	// range without an end never finishes.
	ErrEnd = errors.New("end of the assigned ranges")

	// ErrNotAssigned is returned for a partition that was never assigned.
	ErrNotAssigned = errors.New("partition not assigned")
)

// An OpenTxnError says that a read with an end waits for an open transaction. It is no
// failure: LastError returns it, and a call whose context ends meanwhile wraps it.
type OpenTxnError struct {
	Topic  string
	ID     wire.PartitionID // as in wire.TxnDescription.Partitions
	Offset wire.Offset      // of the transaction's first record
}

func (e *OpenTxnError) Error() string {
	return fmt.Sprintf("%s/%d has an open transaction at offset %d", e.Topic, e.ID.Partition, e.Offset)
}

// A DeliveryError says why a batch of records was not acknowledged. All
// records of the batch share it.
type DeliveryError struct {
	Topic      string
	Partition  int32
	Attempts   int  // requests that carried its records, 0 if none did
	Indefinite bool // at least one of them may have been carried out
	Err        error
}

func (e *DeliveryError) Error() string {
	doubt := ""
	if e.Indefinite {
		doubt = "; " + ErrIndefinite.Error()
	}
	return fmt.Sprintf("produce to %s/%d (attempts: %d): %v%s", e.Topic, e.Partition, e.Attempts, e.Err, doubt)
}

// Unwrap returns the cause and, if the outcome is not known, ErrIndefinite.
func (e *DeliveryError) Unwrap() []error {
	if e.Indefinite {
		return []error{e.Err, ErrIndefinite}
	}
	return []error{e.Err}
}

// A FetchError stops one partition of a consumer until Seek or Assign gives it
// a new position. What else it carries depends on its cause; errors.Is tells
// them apart by their wire.Code:
//
//   - OUT_OF_RANGE: Offset lies outside the bounds Start (inclusive) and End
//     (exclusive).
//   - TRUNCATED: the log no longer holds what was read below Offset; it and
//     what the consumer saw agree up to MatchEnd (exclusive), and no further.
//   - CORRUPT: offsets From (inclusive) to To (exclusive) are damaged on the
//     broker. A Seek to To skips them.
//   - TOPIC_RECREATED: the topic was deleted; if its name is in use again, it
//     is another topic, for which the old offsets mean nothing.
//
// An error that wraps wire.ErrCorrupt says that bytes the broker sent did not
// pass their checks here. If they are the records of one batch, From and To give
// its unread offsets, and a Seek to To skips them.
type FetchError struct {
	Topic     string
	Partition int32
	Offset    wire.Offset // the position at which reading stopped

	Start, End         wire.Offset // OUT_OF_RANGE
	MatchEpoch         wire.Epoch  // TRUNCATED
	MatchEnd, From, To wire.Offset // TRUNCATED; CORRUPT

	Err error
}

func (e *FetchError) Error() string {
	where := fmt.Sprintf("read %s/%d at offset %d: %v", e.Topic, e.Partition, e.Offset, e.Err)
	switch wire.CodeOf(e.Err) {
	case wire.CodeOutOfRange:
		return fmt.Sprintf("%s: the log holds %d to %d", where, e.Start, e.End)
	case wire.CodeDenied:
		if e.Err == wire.CodeDenied { // a fetch result has no message
			return where + ": " + retry.ExplainDenial(wire.OpRead, e.Topic)
		}
	case wire.CodeTruncated:
		return fmt.Sprintf("%s: the log matches up to offset %d of epoch %d", where, e.MatchEnd, e.MatchEpoch)
	}
	if e.To > e.From {
		return fmt.Sprintf("%s: offsets %d to %d are damaged (end exclusive)", where, e.From, e.To)
	}
	return where
}

// Unwrap returns the cause.
func (e *FetchError) Unwrap() error { return e.Err }
