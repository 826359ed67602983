package wire

// Limits of a cancellation by key, inclusive.
const (
	MaxCancelledKeys     = 1024
	MaxCancelledKeyBytes = 1 << 20 // in all, unless there is only one
)

// A CancelKeysRequest asks any broker to cancel the delayed records of some keys, in all partitions of a topic.
//
//wire:api 83 versions=0-1 memory=40
//wire:since 1 FirstAttempt
type CancelKeysRequest struct {
	Session DelaySession
	Txn     TxnProducer // TxnID is empty outside a transaction
	Topic   TopicID
	Keys    []CancelledKey
	// FirstAttempt says that the client has not sent this sequence of the session before.
	FirstAttempt bool
}

// A CancelKeysResponse promises that so many records are never released, or not if the transaction commits.
type CancelKeysResponse struct {
	Cancelled int64
	More      bool // the keys may have further records, for the session's next request
}

// A CancelledKey names the records to cancel.
//
//wire:clone Key
type CancelledKey struct {
	Key  []byte
	Time int64 // the event time of a tombstone; clients leave it 0
}
