package wire

// A ReplicaSet lists the brokers that hold one partition.
type ReplicaSet struct {
	Replicas []NodeID // the preferred leader first
	ISR      []NodeID // the in-sync replicas
}

// checkReplicaSets requires a set for each partition of a topic, or none at all.
func checkReplicaSets(r *Reader, sets []ReplicaSet, partitions int) {
	if len(sets) != 0 && len(sets) != partitions {
		r.Failf("%d replica sets for %d partitions", len(sets), partitions)
	}
}

// DescribeReplicasRequest asks another broker for the state of its replicas.
//
//wire:api 17 memory=4
type DescribeReplicasRequest struct {
	Index      Offset // the broker first applies the metadata up to this entry
	Partitions []PartitionID
}

// DescribeReplicasResponse has one description per partition, in request order.
// Its code is OK on the leader and NOT_LEADER on a follower. Unknown figures are -1.
type DescribeReplicasResponse struct {
	Replicas []PartitionDescription
}
