// Package txn makes writes to several partitions atomic.
//
// The Coordinator keeps one record per transactional id in an internal topic.
// A transaction takes these steps:
//
//  1. Before the first write to a partition, the Participant on its leader has the
//     coordinator record the partition, and gets the transaction's number.
//  2. For a commit, the coordinator has each partition's replicas flush the records (prepare.go).
//     It aborts instead if a partition has had an election that may have lost some.
//  3. End records the decision and responds once that is replicated.
//  4. The coordinator sends each partition a numbered marker until all have it.
//  5. The transaction is complete. Only then may the next one begin.
//
// Replicas flush markers before they acknowledge them, so no power cut undoes a later step. They
// treat a transactional batch likewise, unless its leader has announced otherwise in step 1 of the
// same leader epoch. So no deposed leader can vouch for what its successor has left unflushed.
// The coordinator overrules that announcement for a Kafka client with a long time-out (join.go),
// whose transaction then needs no step 2 and survives a power cut.
//
// A partition opens a transaction only for a number above that of the producer's
// last marker, so a write that is verified but late cannot be left without one.
// V2 producers also get a new epoch at every end, which keeps their delayed
// requests out of the next transaction.
//
// For mirrors, each shard also records which topics its recent commits have changed together (ties.go).
package txn
