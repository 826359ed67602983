// Package work runs a broker's background jobs and timers, and holds their state for each data directory.
//
// A real broker calls Set.Run, which serves every queue with goroutines. The
// simulator instead picks a queue from Set.Pending and calls Set.Step, so the
// same code runs deterministically.
package work
