// Package producer holds what one log knows about its idempotent and transactional
// producers: their last sequences, the open and aborted transactions, and the
// encodings of that state. It does no I/O and reads no clock.
//
// A leader calls Stage for each batch, appends, and calls Appended and Commit, or
// Drop if the append failed. A follower calls only Appended. Recovery calls Decode
// and LoadAborted, and then Replay for each later batch.
//
// Invariants:
//   - A State belongs to the log's owner. Other goroutines use only a TxnView, which
//     is immutable, or an AbortedIndex.
//   - Drop undoes every staged batch. Transactions and snapshots never reflect one.
//   - A leader forgets a producer after the retention, or at the limit after its retry
//     window, and never within a transaction. If all may still retry it refuses new
//     producers, because forgetting one would let its retry be appended twice.
package producer
