package peer

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/internal/wiretest"
)

func suite(t testing.TB) wiretest.Suite {
	return wiretest.Suite{
		Peer: true, Dir: "../../testdata/wire", NewRequest: NewRequest, NewResponse: NewResponse,
		Samples: slices.Concat(clusterMessages(), replicationMessages(), coordinatorMessages(t)),
		Listed:  listedMessages(), Allocated: testenv.AllocatedEachTime,
	}
}

func TestFrozen(t *testing.T) { suite(t).Run(t) }

func FuzzMessage(f *testing.F) { suite(f).Fuzz(f) }

func FuzzListedMessage(f *testing.F) { suite(f).FuzzListed(f) }

func clusterMessages() []wire.Message {
	id, dir := wire.PartitionID{Topic: 4711, Partition: 2}, wire.UUID{1, 2, 3}
	uuid := wire.UUID{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	replicas := []wire.ReplicaStatus{{Node: 1, Dir: dir, End: 9, HighWatermark: 8, Bytes: 700, NextDir: wire.UUID{4}, Copied: 600}}
	dirs := []wire.DirDescription{{ID: dir, Path: "/var/lib/teralog", Failed: true, Replicas: 3, Bytes: 4, Free: 5}}
	return []wire.Message{
		&IntroduceRequest{Node: 3, Incarnation: uuid},
		&IntroduceResponse{Incarnation: uuid, Fresh: true},
		&RaftRequest{Answer: true, Messages: [][]byte{{1, 2, 3}, {4}}},
		&RaftResponse{},
		&CommandRequest{Command: []byte{1, 7, 7}},
		&CommandResponse{Offset: 41, Topic: 4711, First: 9001, Count: 1000},
		&BrokerHeartbeatRequest{WaitMillis: 250},
		&BrokerHeartbeatResponse{Incarnation: uuid, Applied: 41, MaxLevel: 2, Silent: []wire.NodeID{3}, Dirs: []DirReport{{uuid, 100, 40}}},
		&PullMetadataRequest{Body: []byte{1, 2}},
		&PullMetadataResponse{Body: []byte{3}},
		&DescribeReplicasRequest{Index: 41, Partitions: []wire.PartitionID{id}},
		&DescribeReplicasResponse{Replicas: []wire.PartitionDescription{{Partition: 2, Leader: 3, Epoch: 5, End: 3, Directory: uuid}}},
		&NodeStatusRequest{[]wire.PartitionID{id}},
		&NodeStatusResponse{replicas, dirs, 1, []string{"plaintext"}},
	}
}

func replicationMessages() []wire.Message {
	id := wire.PartitionID{Topic: 4711, Partition: 3}
	lag := wire.PartitionLag{Code: wire.CodeOffline, Start: 5, Stable: 45, End: 50, Lag: wire.Lag{Records: 9, Bytes: 900, Millis: 1500}}
	return []wire.Message{
		&ReplicaFetchRequest{2, 77, true, 5, 9, 250, 1 << 20, []ReplicaPosition{{id, 12, 4, 6, 3, 10, 50, 45, 20, 40, 11, 15, true, true, true, false}}, 0, 0, false, false, 0},
		&ReplicaFetchResponse{[]ReplicaResult{{id, 12, wire.CodeTruncated, 10, 40, 15, 3, 48, []byte("state"), 4, []byte("data"), 0}}, false, 0, 0, nil, false},
		&ReplicaReadRequest{id, 20, 30, 3, 15, false, 0},
		&ReplicaReadResponse{25, []byte("data")},
		&PartitionLagRequest{[]wire.GroupOffset{{ID: id, Offset: 41, Epoch: 2, Metadata: "note"}}},
		&PartitionLagResponse{[]wire.PartitionLag{lag}},
	}
}

func coordinatorMessages(t testing.TB) []wire.Message {
	const due = 1800000000000
	p, id := wire.TxnProducer{TxnID: "billing-1", ID: 1<<62 + 5, Epoch: 3}, wire.PartitionID{Topic: 4711, Partition: 2}
	marker := wire.Marker{Producer: p.ID, Epoch: 4, Commit: true, CoordinatorEpoch: 2, Number: 7}
	return []wire.Message{
		&JoinTxnRequest{p, id, true, 0, false, 0, false}, &JoinTxnResponse{7, false},
		&WriteMarkersRequest{marker, []wire.PartitionID{id}}, &WriteMarkersResponse{[]wire.PartitionID{id}},
		&ResolveTxnRequest{p.ID, 3, 6, id, true}, &ResolveTxnResponse{wire.TxnCommitted, 7, 2},
		&ImportDelaysRequest{"dr", 12, id, []wire.MovedDelay{{Due: due, Serial: 7, Body: []byte("body")}}}, &ImportDelaysResponse{},
		&ReleaseRequest{4, due, firstVector(t)}, &ReleaseResponse{5, -1},
	}
}

// firstVector returns the batch of the frozen ReleaseRequest.
func firstVector(t testing.TB) wire.Batch {
	text, err := os.ReadFile("../../testdata/vectors/batches.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors []struct {
		Batch string `json:"batch"`
	}
	if err := json.Unmarshal(text, &vectors); err != nil {
		t.Fatal(err)
	}
	batch, err := hex.DecodeString(vectors[0].Batch)
	if err != nil {
		t.Fatal(err)
	}
	return batch
}

// listedMessages returns the samples that are frozen in brokerapi.txt.
func listedMessages() []wire.Message {
	id := wire.PartitionID{Topic: 1 << 60, Partition: 3}
	results := []ShareResult{{Code: wire.CodeConflict, Offset: -1, Metadata: "m", Pending: 9}, {}}
	size := BacklogSize{Known: true, Bytes: 10, Unstable: 4}
	ids := []wire.PartitionID{id}
	return []wire.Message{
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
		&CancelInShardRequest{Shard: 1, Topic: id.Topic, Keys: []wire.CancelledKey{{Key: []byte("k"), Time: 2}}, Via: "v", Partition: 3, Below: 4, Grown: true,
			Source: id.Topic, Partitions: 5, TakenUntil: 6, Appended: 7, FirstAttempt: true, Epoch: 8},
		&CancelInShardResponse{Cancelled: 1, More: true, Found: []bool{false, true}, TakenUntil: 2},
		&AwaitDelaysRequest{Partitions: []AwaitedPartition{{id, 2, 3, 4}}, MaxWaitMillis: 5, Until: 6, Keys: []uint32{7}},
		&AwaitDelaysResponse{Urgent: true},
		&CopyAuditRequest{Origin: 1, Parts: []AuditPart{{"s", 2, 3, []byte("d")}}},
		&CopyAuditResponse{Sizes: []int64{4}, Incarnation: wire.UUID{5}},
		&FindAuditRequest{Origin: 1, Stream: "s", First: 2, Number: 3, Size: 4},
		&FindAuditResponse{Wait: true, Rest: []byte("r"), Complete: true},
		&ResendAuditRequest{Origin: 1, Part: AuditPart{"s", 2, 3, []byte("d")}, Last: true},
		&ResendAuditResponse{Incarnation: wire.UUID{5}},
		&FinalPartitionsRequest{Topic: id.Topic},
		&FinalPartitionsResponse{Epochs: map[int32]wire.Epoch{0: 4, 2: 5}},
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

func blank(m wire.Message) wire.Message {
	return reflect.New(reflect.TypeOf(m).Elem()).Interface().(wire.Message)
}

func TestBadFields(t *testing.T) {
	for _, m := range []wire.Message{
		&WriteMarkersRequest{Marker: wire.Marker{Producer: 1}},
		&ReleaseRequest{Batch: make(wire.Batch, wire.HeaderSize-1)},
	} {
		if err := wire.DecodeBody(new(wire.Reader), blank(m), 0, m.AppendTo(nil, 0)); !errors.Is(err, wire.ErrCorrupt) {
			t.Errorf("%+v: %v", m, err)
		}
	}
}

func TestVersionOneExtendsVersionZero(t *testing.T) {
	for _, m := range []wire.Message{
		&BrokerHeartbeatResponse{Silent: []wire.NodeID{1}, NoReplicaPort: []wire.NodeID{2}, NoClientPort: []wire.NodeID{3}, Unwritable: []wire.UUID{{4}}},
		&ReplicaReadRequest{Salvage: true},
	} {
		body, back := m.AppendTo(nil, 1), blank(m)
		if err := wire.DecodeBody(new(wire.Reader), back, 1, body); err != nil || !reflect.DeepEqual(back, m) {
			t.Errorf("decoded %+v (%v), want %+v", back, err, m)
		}
		if !bytes.HasPrefix(body, m.AppendTo(nil, 0)) {
			t.Errorf("%T: version 1 does not start with version 0", m)
		}
	}
}
