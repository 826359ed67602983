// Package coord is the cluster's metadata and its controller: brokers, topics, the
// replicas and leaders of partitions, producer ids and small key-value tables.
//
// The controller is the Raft leader. It decides each Command against the newest
// state, which yields records or an error and changes nothing. The records of all
// waiting commands become one Raft entry, and only replaying entries changes
// state. Equal logs therefore give equal state on every node.
//
//	Submit ─▶ queue ─▶ decide ─▶ records ─▶ draft ─▶ Raft commits ─▶ Image ─▶ callbacks
//
// One entry is in flight at a time, and nothing is visible before it commits.
// Other nodes forward commands to the controller. Nodes without a vote pull the
// committed entries from a voter. A single node is a cluster of one.
//
// The files, by job:
//
//	state      image, draft, broker, partition, table, level, settings*
//	decisions  controller, lifecycle, election, isr, demotion, placement, reassign,
//	           dirmove, membership, rack*, topic_*, producers, upkeep, recover*
//	formats    command, entry, records*, snapshot, codec
//	the loop   coord, queue, proposal, machine, cluster, observer, start, run
package coord
