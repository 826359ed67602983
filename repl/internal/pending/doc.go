// Package pending holds the requests that wait on a partition: writes for their
// acknowledgement, fetches for records, and trims for a durable log start.
//
// Invariants:
//   - A request is completed at most once. It is removed before its callback
//     runs, so this holds even if a callback panics.
//   - The writes of one queue are acknowledged in the order of their appends.
//   - A fetch cannot miss a wake-up, and is never woken under a lock.
//   - Every queue is bounded.
//
// The partition's event loop owns Acks and Trims. Fetches is safe for concurrent use.
package pending
