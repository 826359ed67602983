// Package group coordinates consumer groups and stores their offsets.
//
// Groups are sharded by name over an internal topic; see package shard. A group
// with members is of one of four kinds, which share states, sessions and offsets:
//
//   - In a native group the coordinator assigns partitions. There is no barrier:
//     a rebalance involves only the members whose partitions change, and each
//     partition is granted once its previous owner has released it or expired.
//   - A classic group follows Kafka's older protocol. All members join, their leader
//     computes the assignments, and the coordinator passes them on unchanged.
//   - A consumer group follows Kafka's KIP-848. The coordinator computes a target
//     assignment for each epoch, and a member moves towards it with its heartbeats.
//     It may have classic members too, which move by joining again. A classic group
//     becomes one with its first such heartbeat, and changes back once it is stable
//     with only classic members.
//   - A share group follows Kafka's KIP-932. Every member has all partitions of its
//     topics, so the group is only ever Empty or Stable. Unlike the others it keeps
//     its kind while it is empty.
//
// The states change as follows:
//
//	Empty, CompletingRebalance, Stable -> PreparingRebalance   members or topics changed
//	PreparingRebalance                 -> CompletingRebalance  the changes are collected
//	CompletingRebalance                -> Stable               everything is handed over
//	any with members                   -> Empty                the last member is gone
//	Empty                              -> Dead                 deleted or expired
package group
