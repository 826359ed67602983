// Package shard runs replicated coordinators: one state machine for each
// partition of a compacted internal topic that this broker leads.
//
// A machine changes its memory, appends records that describe the change, and
// responds once they are committed. One batch is in flight at a time, so the log
// always holds a prefix of the machine's appends, and requests that arrive
// together share a flush. Nothing is rolled back: when an append fails or
// leadership moves, the machine is discarded and a new one replays the log.
package shard
