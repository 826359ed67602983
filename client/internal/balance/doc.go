// Package balance plans the moves that even out a cluster.
//
// It first fixes replicas that are in the wrong pool or needlessly share a rack, and
// gives each partition a replica in its leader.rack.
// It then moves replicas from the fullest brokers of each pool to the emptiest,
// spreads preferred leaders, which copies nothing, and finally evens out each
// broker's directories. It stops within a tolerance, so that a cluster that is
// nearly even needs no moves.
package balance
