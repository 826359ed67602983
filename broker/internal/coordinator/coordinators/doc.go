// Package coordinators connects the group, transaction and delay coordinators to a
// node, to the data plane and to each other. Their state machines are in packages
// group, txn and delay, which know none of these.
//
// Invariants:
//
//   - An internal topic is created on first use, and is called absent only after a barrier.
//   - A suspended leader is not named as a coordinator.
//   - A delayed record passes its topic's rules when it is scheduled, not when it is due.
//   - Offsets and delayed records are staged only in a shard that has joined their transaction.
//
// All methods are safe for concurrent use and do not block. Each calls its callback once.
package coordinators
