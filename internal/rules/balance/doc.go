// Package balance plans the moves that even out a cluster. Its goals, of which none gives up
// an earlier one, are:
//
//	racks      pools, different racks, and a replica in the leader.rack
//	replicas   each topic's replicas, in proportion to the brokers' disks
//	leaders    each topic's leaders, and then their total
//	resources  disk use; traffic, by leadership before replicas
//	dirs       disk use within each broker
//
// The steps repeat until none changes anything, so that a second plan is empty. Counts are exact,
// but sizes and rates differ between two measurements. A step that follows those is therefore
// undone unless it gains much more than it leaves uneven.
package balance
