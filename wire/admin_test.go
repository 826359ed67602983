package wire

import (
	"bytes"
	"reflect"
	"testing"
)

func adminMessages() []Message {
	id, uuid := PartitionID{4711, 2}, UUID{1, 2, 3}
	dirs := []DirDescription{{uuid, "/var/lib/teralog", true, 3, 4, 5}}
	replicas := []ReplicaStatus{{1, uuid, 9, 8, 700, UUID{4}, 600}}
	return []Message{
		&DescribeClusterRequest{},
		&DescribeClusterResponse{uuid, 1, 1, 2, 1 << 20, 9, 1, 2, 3, 4,
			[]NodeDescription{{1, "a:7400", "r1", "ssd", false, "stopped", true, true, false, 9, 3, dirs}},
			[]TrashedTopic{{"orders", 4711, 1_700_000_000_000}}, []string{"one replica"}, nil, nil, nil},
		&ListPartitionsRequest{"orders", MovingPartition, id},
		&ListPartitionsResponse{[]PartitionStatus{{id, "orders", "ssd", 1, 5, 2, replicas,
			[]NodeID{1}, []NodeID{2}, []NodeID{3}, []NodeID{1, 4}, []NodeID{4}, 3, 7, "", 0, false}}, id},
		&AlterTopicRequest{uuid, TopicAddPartitions, true, "orders", []Setting{{"flush", "sync"}}, []string{"pool"}, 3, 12, nil},
		&AlterTopicResponse{},
		&AlterClusterRequest{uuid, ClusterMove, true, 5, 1, []NodeID{1, 2}, id, []PartitionMove{{id, []NodeID{3}, uuid}}},
		&AlterClusterResponse{},
		&SetClientQuotasRequest{uuid, []ClientQuota{{"u", "c", FetchRate, 1024}}, true},
		&SetClientQuotasResponse{},
		&BackupRequest{`{"action":"status"}`},
		&BackupResponse{"{}"},
		&ManageRequest{"settings", "{}"},
		&ManageResponse{"{}"},
	}
}

// FuzzAdminVersion1 expects that what decodes has the same bytes again.
func FuzzAdminVersion1(f *testing.F) {
	samples := []Message{
		&ListPartitionsResponse{Partitions: []PartitionStatus{{LeaderRack: "a", MinRacks: 2, TooFewRacks: true}}},
		&CreateTopicRequest{Placement: [][]NodeID{{1, 2}, {3}}},
		&AlterTopicRequest{Placement: [][]NodeID{{1}}},
		&DescribeClusterResponse{TopicDefaults: []Setting{{"flush", "sync"}}, NodeThrottles: []NodeThrottle{{1, 2, 3}}},
		&ListQuotasResponse{Clients: []ClientQuota{{"u", "c", FetchRate, 1024}}},
	}
	for _, m := range samples {
		body, again := m.AppendTo(nil, 1), blank(m)
		if err := DecodeBody(new(Reader), again, 1, body); err != nil || !reflect.DeepEqual(again, m) {
			f.Fatalf("%+v became %+v: %v", m, again, err)
		}
		f.Add(body)
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		for _, m := range samples {
			if m = blank(m); DecodeBody(new(Reader), m, 1, body) == nil && !bytes.Equal(m.AppendTo(nil, 1), body) {
				t.Fatalf("%x became %+v", body, m)
			}
		}
	})
}
