// Package repair changes a log in ways that are too slow for its event loop.
//
//   - An Editor truncates or restarts the log on a worker, which owns it meanwhile.
//   - A Repairer rebuilds damaged segments from other replicas while the partition
//     stays in service, and then replays the producer state.
//   - A Donor is the other end: it reads intact batches for another replica.
//
// The event loop owns Editor and Repairer. Their workers post results to it.
//
// Invariants:
//   - An edit starts only when no flush or checkpoint is running, since either
//     would declare the removed bytes durable.
//   - Each edit and each installed replay begins a new checkpoint generation. A
//     repair or replay from an earlier one is discarded.
//   - Damage counts as lost only after a whole pass in which every in-sync donor
//     responded. Repair keeps trying even then.
//   - While the producer state lacks batches that may still return, Incomplete is
//     true and a marker on disk says so.
package repair
