// Package shard runs replicated coordinators: one state machine for each
// partition of a compacted internal topic that this broker leads.
//
// A machine changes its memory, appends records that describe the change, and
// responds once they are committed. Requests that arrive together share a batch.
// Several batches may be in flight, each on condition of its offset, so the log
// always holds a prefix of the machine's appends. Nothing is rolled back: when an append fails or
// leadership moves, the machine is discarded and a new one replays the log.
package shard
