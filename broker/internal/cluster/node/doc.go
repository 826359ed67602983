// Package node makes a process a member of a cluster, even of a cluster of one. It
// owns the data directories, the metadata, the replicas and the connections to other
// brokers. It serves no clients: listeners and services are built on an open Node, and
// close before it.
//
// Invariants:
//
//   - An empty directory is not formatted while it may stand in for an unmounted disk.
//   - A node founds a cluster only after every other founder has said that it holds no
//     metadata.
//   - Replicas open only once the metadata is current, and get roles only after the
//     registration; see package reconcile.
//   - The node survives the failure of any directory but the metadata's and the last
//     one for records.
//   - Its jobs and timers have their own work.Set, so no service can delay a failover.
//
// The files, in reading order:
//
//	config, node      what a node is given, and what it offers
//	start, stop       the order of startup, handover and shutdown
//	control           timers, fatal errors, and waiting during startup
//	dirs, dirs_*      the data directories
//	clock             settling and storing the cluster time
//	descriptors       the budget of open files
//	founding          founding or joining a cluster
//	generation        rejoining after a recovery of the quorum
//	addresses         advertising and finding listeners
//	listener, peers   requests from other brokers
//	transport         requests to them
//	cluster           commands, barriers and broadcasts
//	replicas          registration, and the state of local replicas
//	changes, events   reactions to new metadata and to failures
package node
