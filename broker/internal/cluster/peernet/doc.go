// Package peernet carries requests between brokers.
//
// A Network keeps one connection per node and Channel, so bulk replication
// cannot delay Raft or heartbeats. Each numbered replica fetcher has one more.
// Calls never block and always end, by a response,
// a connection error or a timeout. Retrying is the caller's job.
//
// Only run.go opens sockets. The simulator supplies its own Dialer and drives
// the timers, so everything else here runs in simulation too.
package peernet
