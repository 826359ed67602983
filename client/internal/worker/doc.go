// Package worker is a member of a queue: it locks records at their leaders, passes them to a
// handler one by one or in batches, and acknowledges each outcome.
//
// One goroutine owns the state (worker.go). It has a session on each leader, with at most one fetch
// (fetch.go) and one acknowledgement (ack.go) in flight. Handlers and requests report back by a channel.
//
//   - It asks only for what it can start soon, and gives back what it has not (calls.go).
//   - A job outlasts its session. The next session reclaims the lock, and the handler does not run again (jobs.go).
//   - A job whose handler has emitted records keeps its lock and its key until they are stored (writes.go).
//   - A handler whose lock is lost is cancelled. Until it returns, its record and its key start nothing.
package worker
