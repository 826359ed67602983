package wire

// replicationMessages returns samples of the messages between replicas.
func replicationMessages() []Message {
	id := PartitionID{4711, 3}
	return []Message{
		&ReplicaFetchRequest{2, 77, true, 5, 9, 250, 1 << 20, []ReplicaPosition{{id, 12, 4, 6, 3, 10, 50, 45, 20, 40, 11, 15, true, true, true}}},
		&ReplicaFetchResponse{[]ReplicaResult{{id, 12, CodeTruncated, 10, 40, 15, 3, 48, []byte("state"), 4, []byte("data")}}},
		&ReplicaReadRequest{id, 20, 30, 3, 15, false},
		&ReplicaReadResponse{25, []byte("data")},
	}
}
