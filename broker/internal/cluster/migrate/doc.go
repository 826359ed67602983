// Package migrate raises the data of any earlier release to feature.MinLevel, below which
// no other code runs. A start takes its steps in this order:
//
//  1. CheckDir refuses old data unless the operator has asked for the upgrade. It writes nothing.
//  2. RaiseDirs raises the data directories, which shuts out the releases that wrote them.
//  3. RaiseCluster commits the level through Raft, before the broker opens a replica or registers.
//  4. MarkSyncReplicas adds the one file that a replica of level 1 lacks.
//
// Nothing is rewritten, since the readers of every format remain. Each write is atomic and can be
// repeated, so a start that is killed can simply run again.
//
// Invariants:
//
//   - Below the level, a controller decides nothing but the raise, so the metadata log never has
//     a record that its level does not allow.
//   - Only brokers that have the level commit it, since peers before build.OldestPeer are refused. An
//     older broker that hears of it through one of that release stops, and misreads nothing.
package migrate
