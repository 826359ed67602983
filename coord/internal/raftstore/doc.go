// Package raftstore keeps Raft's log, vote and snapshots in metadata/ of a data
// directory.
//
// The log has the format of a partition (topic id 1, partition 0). An entry is one
// batch of one record; its index is its offset plus 1 and its term is the batch's
// leader epoch. Next to the log are
//
//	vote                term and vote, in two slots written in turn
//	<index>.snapshot    the state up to that index; the newest two are kept
//	damaged, restart    marker files (mark.go)
//
// Nothing is appended during a flush, and each batch records how many before it
// share its flush. A valid batch after invalid bytes therefore shows whether they
// were once durable (damage) or not (a torn write). A single node refuses to start
// with damage; a cluster member abstains until a leader has replaced the entries.
//
// A snapshot from a leader takes effect when it is renamed into place. The log
// then restarts at its end.
package raftstore
