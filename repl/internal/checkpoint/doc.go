// Package checkpoint does a directory's periodic work. A Checkpointer writes
// recovery points, triggers retention and unlinks old segments. A Scrubber
// verifies sealed segments. Each has one goroutine, apart from a few that unlink
// and one that waits for a syncfs or a checkpoint, so that trims need not.
//
// Only a partition's event loop may change its log, so the two exchange messages
// and share a Log:
//
//	checkpointer                               event loop
//	          ──────────── Capture ──────────▶ Log.Capture
//	fsync the checkpoint ◀────────────────────┘
//	write the recovery points ──── Saved ────▶ Log.Saved
//	unlink old segments ◀─────────────────────┘
//
// The checkpointer never waits for a busy loop; it returns in a later round.
//
// Invariants:
//   - A recovery point is written only after the bytes below it are durable.
//   - A segment is unlinked only after a recovery point starts beyond it.
//   - A log has at most one captured checkpoint and one undelivered recovery point.
//   - After Invalidate and AwaitSave, no recovery point made earlier is written.
//   - A log must not be edited or closed while it is InUse.
package checkpoint
