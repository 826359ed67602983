// Package migrate raises the data of any earlier release to feature.MinLevel, below which
// no other code runs. A start takes its steps in this order:
//
//  1. CheckDir refuses old data unless the operator has asked for the upgrade. It writes nothing.
//  2. RaiseDirs raises the data directories, which shuts out the releases that wrote them.
//  3. RaiseCluster commits the level through Raft, before the broker opens a replica or registers.
//
// Nothing is rewritten, since the readers of every format remain. Each step is one atomic write
// or none, so a start that is killed can simply be repeated.
//
// Invariants:
//
//   - Below the level, a controller decides nothing but the raise, so the metadata log never has
//     a record that its level does not allow.
//   - No broker that lacks the level takes part: brokers refuse peers before build.OldestPeer.
package migrate
