package wire

import "testing"

// groupMessages returns samples of the coordinator and group messages.
func groupMessages() []Message {
	id := PartitionID{4711, 3}
	member := GroupMember{"billing", "m-1", "pod-0", 7}
	topics := []GroupTopic{{"orders", 4711, []int32{0, 3}}}
	offsets := []GroupOffset{{id, 41, 2, "note"}}
	summary := GroupSummary{"billing", GroupStable, NativeProtocol, "range", 7, 1, true, 2}
	lag := PartitionLag{CodeOffline, 5, 45, 50, Lag{9, 900, 1500}}
	return []Message{
		&FindCoordinatorRequest{TxnCoordinator, true},
		&FindCoordinatorResponse{[]ShardLeader{{2, 5, "b2:7600"}}},
		&JoinGroupRequest{member, "app", []string{"orders"}, StrategyRange, 10_000, 60_000, true},
		&JoinGroupResponse{GroupAssignment{8, true, topics}},
		&SyncGroupRequest{member},
		&SyncGroupResponse{},
		&GroupHeartbeatRequest{member, 3000, 4},
		&GroupHeartbeatResponse{GroupAssignment{9, false, topics}},
		&LeaveGroupRequest{member, 5},
		&LeaveGroupResponse{},
		&OffsetCommitRequest{member, offsets, CommitOrder{7, 8}},
		&OffsetCommitResponse{},
		&OffsetFetchRequest{"billing", []PartitionID{id}, true},
		&OffsetFetchResponse{[]FetchedOffset{{offsets[0], CodeBusy}}},
		&ListGroupsRequest{15},
		&ListGroupsResponse{[]GroupSummary{summary}},
		&DescribeGroupRequest{"billing"},
		&DescribeGroupResponse{GroupDescription{summary,
			[]MemberDescription{{"m-1", "pod-0", "app", "h:1", []string{"orders"}, topics, 12, false, true, []byte{1}, []byte{2}}},
			[]GroupPartition{{"orders", id, "m-1", 41, 1000, 77, lag, CatchUp{}}},
			[]GroupRebalance{{2000, 30, 7, "m-1 joined"}},
			[]LagSample{{3000, lag.Lag}}}},
		&DeleteGroupRequest{"billing", []PartitionID{id}},
		&DeleteGroupResponse{},
	}
}

// A client hands the description to its caller after it has released the frame.
func TestGroupDescriptionOwnsItsBytes(t *testing.T) {
	sent := DescribeGroupResponse{GroupDescription{Members: []MemberDescription{{Metadata: []byte("meta"), Assignment: []byte("parts")}}}}
	frame := sent.AppendTo(nil, 1)
	var got DescribeGroupResponse
	got.Decode(NewReader(frame), 1)
	clear(frame)
	if m := got.Members[0]; string(m.Metadata) != "meta" || string(m.Assignment) != "parts" {
		t.Fatalf("the member has metadata %q and assignment %q", m.Metadata, m.Assignment)
	}
}
