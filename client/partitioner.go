package client

import "github.com/teralog/teralog/client/internal/sender"

// PartitionOf returns the partition, 0 to n-1, that a record with this
// non-null key goes to in a topic of n partitions, n at least 1. An empty key
// is a key like any other.
func PartitionOf(key []byte, n int32) int32 { return sender.PartitionOf(key, n) }

// A Partitioner replaces PartitionOf for records that have a key and are not Pinned.
type Partitioner interface {
	// Partition returns one of n partitions, from 0; any other result, or a panic, fails the record.
	// It may be called more than once for a record, so the result must depend only on the
	// arguments. It must be safe for concurrent use, and must not block, keep key, or
	// call the producer.
	Partition(topic string, key []byte, n int32) int32
}

// PartitionerFunc makes a function a Partitioner.
type PartitionerFunc func(topic string, key []byte, n int32) int32

// Partition calls f.
func (f PartitionerFunc) Partition(topic string, key []byte, n int32) int32 { return f(topic, key, n) }
