// Package flush decides when logs are fsynced, and fsyncs them.
//
// A State is the policy for one log: what is durable, what may be acknowledged,
// and when the next flush is due. A Log connects it to the Scheduler of its
// directory, which limits concurrent fsyncs, merges background flushes into one
// syncfs, and bounds the dirty bytes. Small flushes that something waits for take no
// slot: they share a round of the directory's storage.Journal.
//
//	event loop                    flush goroutine
//	Appended, Plan ── Start ────▶ wait for a slot, fsync
//	Collect ◀─────── Iterate ──── store the result
//
// Invariants:
//   - A log has at most one flush between Plan and Collect. It covers at least
//     what was appended before Plan; appends continue meanwhile. A later Plan may extend it
//     to further rounds of the journal, and each of those reports its progress.
//   - No edit, close, trim or commit waits for a syncfs: it withdraws the log's flush.
//   - A flush never runs inside an event loop, and counts only once it is collected.
//   - A flush that met a storage.Shortage, as of descriptors, is retried. Any
//     other error, and so every failed fsync of a log, fails the directory.
package flush
