// Package dedup takes repeated records out of the batches for topics with dedup.header.
//
// Every replica of such a topic has an index (index.go), which it builds from its log alone: a table of
// hashes (table.go) that names the offsets at which an id may lie. On the leader, writes pass through the
// replica's gate (gate.go) in rounds. A round finds the repeats of its batches (round.go), and hands each
// batch to the partition together with a thinned copy, which has the same offsets and sequences.
//
// Invariants:
//   - A record is left out only after it was compared with its original, which is in the same batch or
//     in the log of the leader epoch to which the write is fenced. A wrong table can only let repeats in.
//   - A thinned batch is appended even if it is empty. So its acknowledgement covers the originals.
//   - A round begins once the last one is in the log or refused, and the index has reached the log end.
//     No record of a round repeats one of another batch in it.
//   - What cannot be checked is refused, with an error that producers retry.
package dedup
