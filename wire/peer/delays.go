package peer

import "github.com/teralog/teralog/wire"

// A CancelInShardRequest is one delay shard's part of a cancellation by key.
//
//wire:api 84 versions=0-1 memory=40
//wire:since 1 FirstAttempt Epoch
type CancelInShardRequest struct {
	Shard   int32
	Session wire.DelaySession // unused with Via, where a repeat is harmless
	Txn     wire.TxnProducer
	Topic   wire.TopicID
	Keys    []wire.CancelledKey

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

	// With FirstAttempt, a shard that has none of the keys and is led in Epoch writes nothing.
	FirstAttempt bool       // as in wire.CancelKeysRequest
	Epoch        wire.Epoch // of the shard's leader, at some time after the client sent its request
}

// A CancelInShardResponse is like a wire.CancelKeysResponse.
type CancelInShardResponse struct {
	Cancelled  int64
	More       bool
	Found      []bool // for each key; empty in the response to a repeat
	Behind     bool   // the shard cannot keep the tombstones yet, so the request must be repeated
	TakenUntil int64  // the least among its partitions of Via that have more to take
}

// An AwaitDelaysRequest asks the leader of some partitions of delay topics to respond when their committed
// records are worth fetching: one is urgent, they fill a batch, or MaxWaitMillis have passed.
// A record is urgent if it is due by Until, is undeliverable, or is a tombstone for one of Keys.
//
//wire:api 94 memory=4
type AwaitDelaysRequest struct {
	Partitions    []AwaitedPartition
	MaxWaitMillis uint32
	Until         int64    // ms since the epoch, by the clock of due times
	Keys          []uint32 // the CRC-32C of each, ascending
}

// An AwaitedPartition is where a delay coordinator will continue to read.
type AwaitedPartition struct {
	ID            wire.PartitionID
	Offset        wire.Offset
	LastEpoch     wire.Epoch // of the record before Offset
	MaxBatchBytes uint32     // of the target; a larger record is undeliverable
}

// An AwaitDelaysResponse carries no records. The request fails if any partition cannot be read.
type AwaitDelaysResponse struct{ Urgent bool }

// ReleaseRequest is sent by a delay coordinator to the leader of a target. The
// batch is from ReleaseProducer and is appended with acks=all.
//
//wire:api 42 versions=0-1 memory=1
type ReleaseRequest struct {
	MinEpoch wire.Epoch // an older leader may lack earlier releases, and must refuse
	Due      int64      // of the last record
	Batch    wire.Batch
}

// ReleaseResponse gives the epoch of the leader that has replicated the batch.
//
//wire:since 1 Base
//wire:default Base -1
type ReleaseResponse struct {
	Epoch wire.Epoch
	Base  wire.Offset // of the batch, for the audit trail; -1 if it is not known
}

// ScrubDelaysRequest has a shard replace the pages of some topics that still hold delivered or cancelled records.
//
//wire:api 101
type ScrubDelaysRequest struct {
	Shard  int32
	Topics []wire.TopicID
	Before wire.Offset // only the pages below; -1 at first, and then that of the response
}

// ScrubDelaysResponse asks for another request if More is set. Otherwise compaction up to End removes those records.
type ScrubDelaysResponse struct {
	Before, End wire.Offset
	More        bool
}

// DropDelaysRequest has the delay coordinator of a mirror's copy cancel erased records before a promotion opens that copy.
//
//wire:api 103
type DropDelaysRequest struct {
	Target wire.PartitionID
	IDs    []wire.DelayID // with that target
}

// DropDelaysResponse says that none of the records is pending, and that this is replicated.
type DropDelaysResponse struct{}
