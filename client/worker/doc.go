// Package worker is a member of a queue: it locks records at their leaders, passes them to a
// handler one by one or in batches, and acknowledges each outcome.
//
// A Worker is a state machine (worker.go), which run.go steps with goroutines and the simulator with events.
// It has a session on each leader, with at most one fetch (fetch.go) and one acknowledgement (ack.go) in flight.
//
//   - It asks only for what it can start soon, and gives back what it has not (calls.go).
//   - A job outlasts its session. The next session reclaims the lock, and the handler does not run again (jobs.go).
//   - A job whose handler has emitted records keeps its lock and its key until they are stored (writes.go).
//   - A handler whose lock is lost is cancelled. Until it returns, its record and its key start nothing.
package worker
