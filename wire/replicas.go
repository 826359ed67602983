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
