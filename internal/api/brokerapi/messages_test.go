package brokerapi

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/wire"
)

// samples returns a message of each type, with every field set.
func samples() []wire.Message {
	id := wire.PartitionID{Topic: 1 << 60, Partition: 3}
	results := []ShareResult{{Code: wire.CodeConflict, Offset: -1, Metadata: "m", Pending: 9}, {}}
	size := BacklogSize{Known: true, Bytes: 10, Unstable: 4}
	rules, ids, text := QueueRules{true, true, true, 5, []int32{6}}, []wire.PartitionID{id}, NullableBytes{Bytes: []byte("b")}
	record := QueueRecord{1, 2, 3, 4, 5, true, true, text, text, []QueueHeader{{text, text}}}
	return []wire.Message{
		&DescribeQueueRequest{Group: "g"},
		&DescribeQueueResponse{IsQueue: true, Rules: rules},
		&QueueHeartbeatRequest{Group: "g", Member: "m", Client: "c", Epoch: 1, Topics: []string{"t"}},
		&QueueHeartbeatResponse{Epoch: 1, IntervalMillis: 2, Rules: rules, HasAssignment: true, Assignment: ids},
		&QueueFetchRequest{Group: "g", Member: "m", Session: 1, Add: ids, Forget: ids, MaxRecords: 2, MaxWaitMillis: 3, Reclaim: true},
		&QueueFetchResponse{LockMillis: 1, IdleMillis: 2, Partitions: []QueuePartition{{id, wire.CodeBusy, true, []QueueRecord{record}}}, Reclaimed: ids},
		&QueueAckRequest{Session: 1, Sets: []QueueAckSet{{id, []QueueAck{{2, AckReject, "r"}}}}, Close: true},
		&QueueAckResponse{LockMillis: 1, Results: []QueueAckResult{{wire.CodeConflict}}},
		&LoadSharesRequest{Group: "g", Token: 1 << 63, Partitions: []ShareOfLeader{{ID: id, Epoch: 2}}},
		&LoadSharesResponse{Results: results},
		&SaveSharesRequest{Group: "g", Producer: wire.TxnProducer{TxnID: "t", ID: 5, Epoch: 6},
			States: []ShareState{{ID: id, Token: 7, Sequence: 8, Offset: 9, Metadata: "m"}}},
		&SaveSharesResponse{Results: results},
		&ResumeSharesRequest{Group: "g", Partitions: []wire.PartitionID{id}},
		&ResumeSharesResponse{},
		&BacklogRequest{Group: "g", Topic: id.Topic, Node: 2, Sizes: map[int32]BacklogSize{0: {}, 3: size}, Confirm: 11},
		&BacklogResponse{Offsets: []wire.Offset{1, 2}, Sizes: []BacklogSize{size}, Confirmed: true, Exists: true, Reads: true},
		&SizesRequest{Topics: []wire.TopicID{1024, 1025}, Recall: []wire.TopicID{1025}},
		&SizesResponse{Led: TopicSizes{1024: {-1: 5, 0: 6}, 1025: {}}, Recalled: TopicSizes{1025: {1: 7}}},
		&SlowestReadersRequest{Shard: 1, Version: 2, Partitions: []ExpiredRecords{{id, 4}}},
		&SlowestReadersResponse{Readers: []SlowestReader{{"g", 5}}},
		&GiveWayRequest{Partitions: ids},
		&GiveWayResponse{},
		&FlushTxnRequest{Producer: 3, Partitions: []LedPartition{{wire.PartitionID{Topic: 1024, Partition: 1}, 2}}},
		&FlushTxnResponse{Done: []LedPartition{{wire.PartitionID{Topic: 1024, Partition: 1}, 2}}},
		&ChangesRequest{Feed: wire.UUID{1}, Position: 2, Relay: true, Records: true},
		&ChangesResponse{Feed: wire.UUID{1}, Position: 3, Topics: []wire.TopicID{1024}, Feeds: []FeedPosition{{wire.UUID{2}, 4}}},
		&CancelKeysRequest{Session: wire.DelaySession{ID: wire.UUID{1}, Sequence: 2}, Txn: wire.TxnProducer{TxnID: "t", ID: 3, Epoch: 4},
			Topic: id.Topic, Keys: []CancelledKey{{Key: []byte("k")}}, FirstAttempt: true},
		&CancelKeysResponse{Cancelled: 1, More: true},
		&CancelInShardRequest{Shard: 1, Topic: id.Topic, Keys: []CancelledKey{{[]byte("k"), 2}}, Via: "v", Partition: 3, Below: 4, Grown: true,
			Source: id.Topic, Partitions: 5, TakenUntil: 6, Appended: 7, FirstAttempt: true, Epoch: 8},
		&CancelInShardResponse{Cancelled: 1, More: true, Found: []bool{false, true}, TakenUntil: 2},
		&AwaitDelaysRequest{Partitions: []AwaitedPartition{{id, 2, 3, 4}}, MaxWaitMillis: 5, Until: 6, Keys: []uint32{7}},
		&AwaitDelaysResponse{Urgent: true},
		&CheckBacklogsRequest{Topics: []string{"t"}},
		&CheckBacklogsResponse{Warnings: []BacklogWarning{{Topic: "t", Group: "g", Kind: "k", Message: "m"}}},
		&CopyAuditRequest{Origin: 1, Parts: []AuditPart{{"s", 2, 3, []byte("d")}}},
		&CopyAuditResponse{Sizes: []int64{4}, Incarnation: wire.UUID{5}},
		&FindAuditRequest{Origin: 1, Stream: "s", First: 2, Number: 3, Size: 4},
		&FindAuditResponse{Wait: true, Rest: []byte("r"), Complete: true},
		&ResendAuditRequest{Origin: 1, Part: AuditPart{"s", 2, 3, []byte("d")}, Last: true},
		&ResendAuditResponse{Incarnation: wire.UUID{5}},
		&FinalPartitionsRequest{Topic: id.Topic},
		&FinalPartitionsResponse{Epochs: map[int32]wire.Epoch{0: 4, 2: 5}},
		&LoginsRequest{Request: wire.UUID{1}, Action: LoginsOff},
		&LoginsResponse{Required: true, Open: []wire.NodeID{2}},
		&UserDelaysRequest{Shard: 1, User: "u"},
		&UserDelaysResponse{Pending: 2},
		&RecentBatchesRequest{Topic: "t"},
		&RecentBatchesResponse{Batches: []RecentBatch{{AppendTime: 1, Records: 2}}},
	}
}

func nameOf(m wire.Message) string { return reflect.TypeOf(m).Elem().Name() }

func blank(m wire.Message) wire.Message {
	return reflect.New(reflect.TypeOf(m).Elem()).Interface().(wire.Message)
}

func wantLine(t *testing.T, file, line string) {
	t.Helper()
	frozen, err := os.ReadFile("../../../testdata/wire/" + file)
	if !slices.Contains(strings.Split(string(frozen), "\n"), line) {
		t.Errorf("testdata/wire/%s lacks this line (error: %v). Add it only if the message or its version is new.\n%s", file, err, line)
	}
}

func TestEveryMessageHasASample(t *testing.T) {
	for _, r := range wire.APIs() {
		if reflect.TypeOf(NewRequest(r.API)) == reflect.TypeOf(r.API.NewRequest()) {
			continue
		}
		for _, m := range []wire.Message{NewRequest(r.API), NewResponse(r.API)} {
			if !slices.ContainsFunc(samples(), func(s wire.Message) bool { return nameOf(s) == nameOf(m) }) {
				t.Errorf("%s has no sample", nameOf(m))
			}
		}
	}
}

func TestFrozenLayouts(t *testing.T) {
	for _, m := range samples() {
		latest := m.API().MaxVersion()
		for v := range latest + 1 {
			wantLine(t, "brokerapi.txt", fmt.Sprintf("%s %d/v%d [%x]", nameOf(m), m.API(), v, m.AppendTo(nil, v)))
		}
		body, got := m.AppendTo(nil, latest), blank(m)
		if err := wire.DecodeBody(new(wire.Reader), got, latest, body); err != nil || !reflect.DeepEqual(got, m) {
			t.Errorf("got %+v, %v; want %+v", got, err, m)
		}
		for n := range body {
			if wire.DecodeBody(new(wire.Reader), blank(m), latest, body[:n]) == nil {
				t.Errorf("%s accepts %d of its %d bytes", nameOf(m), n, len(body))
			}
		}
		opaque := m.API().NewRequest()
		if err := wire.DecodeBody(new(wire.Reader), opaque, latest, body); err != nil || !slices.Equal(opaque.AppendTo(nil, latest), body) {
			t.Errorf("package wire does not keep the bytes of %s: %v", nameOf(m), err)
		}
	}
}

func TestLargeValuesPassTheUsualLimits(t *testing.T) {
	metadata := strings.Repeat("m", wire.MaxString+1)
	for _, m := range []wire.Message{
		&SaveSharesRequest{States: []ShareState{{Metadata: metadata}}},
		&LoadSharesResponse{Results: []ShareResult{{Metadata: metadata}}},
		&ResumeSharesRequest{Partitions: make([]wire.PartitionID, wire.MaxCount+1)},
		&SizesRequest{Topics: make([]wire.TopicID, wire.MaxCount+1)},
	} {
		if err := wire.DecodeBody(new(wire.Reader), blank(m), 0, m.AppendTo(nil, 0)); err != nil {
			t.Error(err)
		}
	}
}

func FuzzBrokerMessages(f *testing.F) {
	all := samples()
	for i, m := range all {
		f.Add(uint8(i), m.AppendTo(nil, 0))
	}
	f.Fuzz(func(t *testing.T, kind uint8, body []byte) {
		m := blank(all[int(kind)%len(all)])
		if wire.DecodeBody(new(wire.Reader), m, 0, body) != nil {
			return
		}
		again := blank(m)
		if err := wire.DecodeBody(new(wire.Reader), again, 0, m.AppendTo(nil, 0)); err != nil || !reflect.DeepEqual(again, m) {
			t.Fatalf("got %+v, %v; want %+v", again, err, m)
		}
	})
}
