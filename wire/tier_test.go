package wire

func storageMessages() []Message {
	ranges := []RemoteRange{{3, 900, 1 << 20}}
	return []Message{
		&CompactRequest{PartitionID{4711, 3}, -1},
		&CompactResponse{40, 50, 4096, true},
		&DescribeTierRequest{"orders"},
		&DescribeTierResponse{ranges},
		&RestoreTopicRequest{UUID{1}, "orders", "source", 3, []Setting{{"retention.age", "none"}}},
		&RestoreTopicResponse{4711, ranges},
	}
}
