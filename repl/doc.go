// Package repl runs a node's replicas. A leader appends what clients produce,
// advances the high watermark, acknowledges writes and wakes waiting fetches. A
// follower copies its leader's log. Roles come from the metadata, through
// Partition.Assign; the network and the controller are callbacks in SetConfig.
//
// # The event loop
//
// Each partition has an event loop, which one goroutine runs at a time. A goroutine
// that queues work for an idle partition becomes the loop's owner. It either runs one
// iteration itself, which saves a hand-off, or passes the loop to the partition's
// own goroutine. No caller waits for a loop, and none runs two at once.
//
// An iteration (iterate.go) does this, in order:
//
//  1. Collect the result of a flush.
//  2. Append the leader's results (follower.go), or check all queued writes and
//     append them with one call (writer.go).
//  3. Advance the high watermark and publish a View, which is all that readers see.
//  4. Acknowledge writes or report to the leader, and wake fetches.
//  5. Plan the next flush and timer.
//
// Step 3 precedes step 4, so a client that learns of an offset can also read it.
// Flushes and messages to other replicas start after the iteration, once all partitions
// of a request or a response have had theirs. Everything else, such as a new role, a repair
// or a trim, is the upkeep (upkeep.go), which an iteration includes only on demand.
//
// Slow work belongs to internal packages. None of them sees a Partition; they send
// their results to its loop.
//
//	flush       flush policy, each directory's fsync slots, the dirty limit
//	pending     writes, fetches and trims that wait
//	isr         followers' progress and ISR proposals
//	fetch       both ends of the replica fetch protocol
//	checkpoint  recovery points, unlinking of old segments, scrub
//	repair      truncation, repair from other replicas, producer replay
//	disk        whether a directory is slow, full or failed
//	sched       clock, timers, workers, panic isolation
//
// # Durability
//
//	mode      an ack waits for
//	async     the append
//	interval  the append, and a flush if more than FlushBytes or FlushEvery
//	          would otherwise be acknowledged and unflushed
//	sync      a flush that covers it
//
// With acks=all it also waits for the high watermark. A replica counts towards that
// with its flushed offset in sync mode, and otherwise with its log end. Appends
// continue during a flush and share the next one: that is the group commit.
// In every mode, a replica counts as in sync mode while it holds an unflushed
// transactional batch, marker or delayed record. Write.DeferFlush puts that off for a
// transaction's batches until FlushTxn, or the end of the leader epoch (txn_flush.go).
//
// # Failures
//
// A write that meets a full queue or a full disk gets a definite error, and service
// resumes by itself. A write whose deadline passes gets TIMEOUT and stays in the log.
//
// A flush that could not open a file for lack of descriptors is retried
// after 100 ms. A failed fsync is never retried, not even for ENOSPC, because the
// kernel may have marked the lost pages clean. It fails the directory until the
// next start, as do other I/O errors in writing and an fsync that hangs for FailAfter.
// The directory's partitions go offline: waiting writes get STORAGE_ERROR, since
// they may or may not survive, and later ones get OFFLINE.
//
// A panic in work for one partition takes only that partition offline, and so does
// a shortage that interrupts a change halfway (Partition.Interrupted). A panic in a
// syncfs or in the checkpointer's shared work fails the directory.
//
// # Simulation
//
// A manual set has no goroutines: Steps lists what may happen next, and Step does
// it. Only files named run.go start goroutines or read the clock.
package repl
