// Package queue decides which records of one partition a share group's members get.
// It does no I/O and reads no clock: its owner feeds it batches and stores its state.
//
// A Queue tracks a bounded window of unfinished records, however far apart their offsets
// are. It admits a record from the log only when a member asks for more (take.go). A record then
// passes through these states (settle.go):
//
//	Available  -> Locked                 handed to a member
//	Locked     -> finished               accepted
//	Locked     -> Available, BackingOff  released, or the lock ran out
//	Locked     -> dead                   rejected, or that was its last delivery
//	dead       -> finished               its dead letter is committed
//
// A record that the queue's filter rules out is finished before its first delivery (filter.go).
//
// With order by key, a record is blocked while an earlier one of its key is neither finished
// nor dead. The blocked records of a stuck key would fill the window, so that key is parked:
// they are forgotten, and a second scan finds them when their turn comes (park.go, refill.go). Keys that
// back off are parked whole, if they keep a member idle.
//
// With strict order, a dead record blocks its key too, and so do its letter (strict.go) and the
// key's records from before partitions were added (growth.go).
//
// A Queue's state has these parts. Each uses only parts that are listed before it.
//
//	window       the tracked records, their locks and their back-offs
//	keyOrder     which records wait for an earlier record of their key
//	Growth       which records wait for another partition
//	parking      the parked keys, and which of them may go on
//	Waits        the keys that wait behind dead letters
//	retryPolicy  how records that keep failing share fetches with the others
//	Cache        batches of the log, and the reads that are wanted
//
// Invariants:
//   - A record below the scan position is unfinished only if it is tracked, or its key is parked
//     at or before it.
//   - All tracked records of a parked key precede the offset at which it is parked.
//   - The cache may lose any batch at any time.
package queue
