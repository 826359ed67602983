package wire

func adminMessages() []Message {
	id, uuid := PartitionID{4711, 2}, UUID{1, 2, 3}
	dirs := []DirDescription{{uuid, "/var/lib/teralog", true, 3, 4, 5}}
	replicas := []ReplicaStatus{{1, uuid, 9, 8, 700, UUID{4}, 600}}
	return []Message{
		&DescribeClusterRequest{},
		&DescribeClusterResponse{uuid, 1, 1, 2, 1 << 20, 9, 1, 2, 3, 4,
			[]NodeDescription{{1, "a:7400", "r1", "ssd", false, "stopped", true, true, false, 9, 3, dirs}},
			[]TrashedTopic{{"orders", 4711, 1_700_000_000_000}}, []string{"one replica"}},
		&ListPartitionsRequest{"orders", MovingPartition, id},
		&ListPartitionsResponse{[]PartitionStatus{{id, "orders", "ssd", 1, 5, 2, replicas,
			[]NodeID{1}, []NodeID{2}, []NodeID{3}, []NodeID{1, 4}, []NodeID{4}, 3, 7}}, id},
		&AlterTopicRequest{uuid, TopicAddPartitions, true, "orders", []Setting{{"flush", "sync"}}, []string{"pool"}, 3, 12},
		&AlterTopicResponse{},
		&AlterClusterRequest{uuid, ClusterMove, true, 5, 1, []NodeID{1, 2}, id, []PartitionMove{{id, []NodeID{3}, uuid}}},
		&AlterClusterResponse{},
		&NodeStatusRequest{[]PartitionID{id}},
		&NodeStatusResponse{replicas, dirs, 1, []string{"plaintext"}},
	}
}
