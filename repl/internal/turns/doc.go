// Package turns decides which of a node's new replicas copy their backlog now. A few at a time
// finish one after another, and a throttle then needs to exceed only their own write rate.
//
// Invariants:
//   - At most Slots copies have a turn, apart from those on a stalled disk.
//   - Urgent copies get all slots but one, so neither class can block the other.
//   - A free slot goes to the leader that serves the fewest copies of its class, and there to the oldest copy.
//     So the load is spread, and a silent leader does not take all slots.
//   - A copy that does not gain on its leader goes to the back of the queue.
//
// The queue is local to the receiving node and is not stored.
package turns
