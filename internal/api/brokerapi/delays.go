package brokerapi

import "github.com/teralog/teralog/wire"

// Limits of a cancellation by key, inclusive.
const (
	MaxCancelledKeys     = 1024
	MaxCancelledKeyBytes = 1 << 20 // in all, unless there is only one
)

// A CancelKeysRequest asks any broker to cancel the delayed records of some keys, in all partitions of a topic.
//
//wire:api 83 memory=40
type CancelKeysRequest struct {
	Session wire.DelaySession
	Txn     wire.TxnProducer // TxnID is empty outside a transaction
	Topic   wire.TopicID
	Keys    []CancelledKey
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

// A CancelInShardRequest is one delay shard's part of a cancellation by key.
//
//wire:api 84 memory=40
type CancelInShardRequest struct {
	Shard   int32
	Session wire.DelaySession // unused with Via, where a repeat is harmless
	Txn     wire.TxnProducer
	Topic   wire.TopicID
	Keys    []CancelledKey

	// Via, unless empty, is the delay topic in whose Partition the keys were cancelled. Only its records match:
	// in that partition those with a serial less than Below, and if Grown, in others those before the key's Time.
	Via       string
	Partition int32
	Below     int64
	Grown     bool

	// With Partitions, the shard keeps the tombstones for the records that it has yet to take.
	// A request without Keys only asks for the response's TakenUntil.
	Source     wire.TopicID // of Via
	Partitions int32        // that both topics have
	TakenUntil int64        // the append time up to which Partition has been taken
	Appended   int64        // no tombstone has a later append time
}

// A CancelInShardResponse is like a CancelKeysResponse.
type CancelInShardResponse struct {
	Cancelled  int64
	More       bool
	Found      []bool // for each key; empty in the response to a repeat
	Behind     bool   // the shard cannot keep the tombstones yet, so the request must be repeated
	TakenUntil int64  // the least among its partitions of Via that have more to take
}
