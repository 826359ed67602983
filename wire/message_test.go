package wire

import (
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/teralog/teralog/sim/testenv"
)

// messages returns filled samples of version 0, ascending by API.
func messages(t testing.TB) []Message {
	uuid := UUID{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	var batches []Batch
	for _, v := range vectors(t)[:2] {
		batches = append(batches, unhex(t, &v.Batch))
	}
	all := []Message{
		&HelloRequest{Client: "order-centre", Software: "teralog 1.0"},
		&HelloResponse{
			Cluster: uuid, Node: 3, Software: "teralog 1.0",
			MaxFrame: 16 << 20, MaxBatch: MaxBatchBytes, MaxInFlight: 100,
			APIs: []APIRange{{APIHello, 0, 0}, {APIFetch, 0, 7}},
		},
		&MetadataRequest{All: true, Topics: []string{"order_event", "", "flights"}},
		&MetadataResponse{
			Nodes:      []NodeAddr{{0, "127.0.0.1:9292"}, {1, "[::1]:9292"}},
			Controller: 1,
			Index:      -1,
			Topics: []TopicMeta{
				{Name: "flights", ID: 4711, Partitions: []PartitionMeta{{0, CodeOK, 0, 5}, {1, CodeOffline, NoNode, NoEpoch}}},
				{Code: CodeUnknownTopic, Name: "none"},
			},
		},
		&ProduceRequest{Acks: AcksAll, TimeoutMillis: 30000, Batches: batches},
		&ProduceResponse{Results: []ProduceResult{
			{Base: 100, AppendTime: 1700000000000, LogStart: 7, Epoch: 5},
			{Code: CodeBusy, Base: -1, Epoch: NoEpoch, RetryAfterMillis: 250, Message: "queue full"},
		}},
		&FetchRequest{Replica: NoNode, MaxWaitMillis: 500, MinBytes: 1, MaxBytes: 8 << 20, Plain: true, Partitions: []FetchPartition{
			{Topic: 4711, Partition: 2, Offset: 1 << 40, Epoch: 5, LastEpoch: 4, MaxBytes: 1 << 20},
			{Topic: 1 << 63, Partition: 0, Offset: 0, Epoch: NoEpoch, LastEpoch: NoEpoch},
		}},
		&FetchResponse{Partitions: []FetchResult{
			{Topic: 4711, Partition: 2, Epoch: 5, LogStart: 1, Committed: 20, End: 21, Next: 19, Diverge: NoEpoch, DivergeEnd: -1, CorruptFrom: -1, CorruptTo: -1, Bytes: uint32(len(batches[0])), Data: batches[0]},
			{Topic: 4711, Partition: 3, Code: CodeCorrupt, Epoch: 5, Committed: 9, End: 9, CorruptFrom: 3, CorruptTo: 5},
			{Topic: 4712, Partition: 0, Epoch: 6, Committed: 40, End: 40, Next: 40, Bytes: uint32(len(batches[1])), Data: batches[1]},
		}},
		&ListOffsetsRequest{Queries: []OffsetQuery{{4711, 2, 5, Latest, 0}, {4711, 3, NoEpoch, AtEventTime, 1700000000000}}},
		&ListOffsetsResponse{Results: []OffsetResult{{CodeOK, 42, 1700000000001, 5}, {CodeNotLeader, -1, 0, 6}}},
		&InitProducerRequest{},
		&InitProducerResponse{Producer: 9001, Epoch: 2},
		&CreateTopicRequest{Request: uuid, Name: "order_event", Partitions: 6, Replication: 1, Settings: []Setting{{"flush", "sync"}, {"note", ""}}, ValidateOnly: true},
		&CreateTopicResponse{ID: 4711},
		&DeleteTopicRequest{Request: uuid, ID: 4711},
		&DeleteTopicResponse{},
		&DescribeTopicsRequest{Topics: []string{"flights"}},
		&DescribeTopicsResponse{Topics: []TopicDescription{
			{Name: "flights", ID: 4711, Created: 1700000000000, Settings: []Setting{{"flush", "sync"}}, Partitions: []PartitionDescription{
				{Partition: 1, Leader: 3, Epoch: 5, Start: 1, Committed: 2, End: 3, Bytes: 4, GreatestTime: 5, LastAppendTime: 6, Directory: uuid},
			}},
			{Code: CodeUnknownTopic, Name: "none"},
		}},
		&TrimRequest{Topic: 4711, Partition: 2, Before: 1000},
		&TrimResponse{Start: 998},
		&RecoveryRequest{},
		&RecoveryResponse{Lines: []string{"flights-0: kept 100 bytes", "flights-1: cut 7 bytes"}},
	}
	all = append(all, groupMessages()...)
	all = append(all, txnMessages()...)
	all = append(all, delayMessages(batches[0])...)
	all = append(all, adminMessages()...)
	all = append(all, storageMessages()...)
	all = append(all, mirrorMessages()...)
	all = append(all, securityMessages()...)
	slices.SortStableFunc(all, func(a, b Message) int { return int(a.API()) - int(b.API()) })
	return all
}

func nameOf(m Message) string { return reflect.TypeOf(m).Elem().Name() }

func blank(m Message) Message { return reflect.New(reflect.TypeOf(m).Elem()).Interface().(Message) }

func TestHelloSkipsATail(t *testing.T) {
	for _, m := range messages(t)[:2] {
		body := append(m.AppendTo(nil, 0), 1, 2, 3)
		back := blank(m)
		if err := DecodeBody(new(Reader), back, 0, body); err != nil || !reflect.DeepEqual(back, m) {
			t.Errorf("%s with a tail: %+v, %v", nameOf(m), back, err)
		}
	}
}

// TestHugeCounts sets each count and length to values the bytes left cannot
// hold: an error, and no more memory than the error itself.
func TestHugeCounts(t *testing.T) {
	f := func(m Message, prefix int) {
		t.Helper()
		head := make([]byte, prefix)
		if p, ok := m.(*ProduceRequest); ok {
			head = p.AppendTo(nil, 0)[:prefix]
		}
		for _, n := range []uint64{1 << 20, MaxCount + 1, math.MaxInt32, math.MaxUint32, math.MaxInt64, math.MaxUint64} {
			body := AppendUvarint(head, n)
			body = append(body, make([]byte, 100)...)
			size := testenv.AllocatedEachTime(8<<10, func() {
				if err := DecodeBody(new(Reader), blank(m), 0, body); !errors.Is(err, ErrCorrupt) {
					t.Errorf("%s, %d at byte %d: %v", nameOf(m), n, prefix, err)
				}
			})
			if size > 8<<10 {
				t.Errorf("%s, %d at byte %d: took %d bytes", nameOf(m), n, prefix, size)
			}
		}
	}

	f(&HelloRequest{}, 0)
	f(&HelloRequest{}, 1)
	f(&HelloResponse{}, 20)
	f(&HelloResponse{}, 33)
	f(&MetadataRequest{}, 1)
	f(&MetadataResponse{}, 0)
	f(&MetadataResponse{}, 5)
	f(&ProduceRequest{}, 5)
	f(&ProduceResponse{}, 0)
	f(&FetchRequest{}, 17)
	f(&FetchResponse{}, 0)
	f(&ListOffsetsRequest{}, 0)
	f(&ListOffsetsResponse{}, 0)
	f(&CreateTopicRequest{}, 16)
	f(&CreateTopicRequest{}, 23)
	f(&DescribeTopicsRequest{}, 0)
	f(&DescribeTopicsResponse{}, 0)
	f(&RecoveryResponse{}, 0)

	// a count that fits, of elements whose own counts do not
	fits := func(m Message, body []byte, factor int) {
		t.Helper()
		size := testenv.Allocated(func() {
			if err := DecodeBody(new(Reader), m, 0, body); !errors.Is(err, ErrCorrupt) {
				t.Errorf("%s: %v", nameOf(m), err)
			}
		})
		if limit := uint64(factor*len(body) + 8<<10); size > limit {
			t.Errorf("%s: %d bytes took %d, want at most %d", nameOf(m), len(body), size, limit)
		}
	}
	many := func(n int) []byte { return append(AppendUvarint(nil, uint64(n)), make([]byte, 1<<20)...) }
	tail := func(b []byte) []byte { return append(b[:MaxCount], 0xff, 0xff, 0xff, 0xff, 0x0f) }
	fits(&MetadataRequest{}, append([]byte{0}, many(MaxCount)...), 4)             // left-over bytes
	fits(&MetadataResponse{}, append([]byte{0, 0, 0, 0, 0}, many(80_000)...), 10) // the topics, 104 bytes each in memory, end before the bytes
	fits(&FetchResponse{}, many(12_000), 4)
	fits(&ProduceResponse{}, many(29_000), 4)
	fits(&MetadataRequest{}, append([]byte{0}, tail(many(MaxCount-1))...), 40) // the last name is too long
}

// TestRequestMemory decodes the requests that grow most for their size and
// compares what they take with the table's estimate.
func TestRequestMemory(t *testing.T) {
	f := func(m Message) {
		t.Helper()
		body := m.AppendTo(nil, 0)
		limit := m.API().RequestMemory(len(body)) + 1<<10
		got := int64(len(body)) + int64(testenv.AllocatedEachTime(uint64(limit)-uint64(len(body)), func() {
			if err := DecodeBody(new(Reader), m.API().NewRequest(), 0, body); err != nil {
				t.Errorf("%s: %v", nameOf(m), err)
			}
		}))
		if got > limit {
			t.Errorf("%s: a body of %d bytes took %d, the estimate is %d", nameOf(m), len(body), got, limit)
		}
	}
	b := sample(t, BuilderOptions{})[:HeaderSize]
	for _, n := range []int{1, 10, 1000, MaxCount} {
		f(&HelloRequest{Client: strings.Repeat("x", min(n, MaxString)), Software: "y"})
		f(&MetadataRequest{Topics: make([]string, n)})
		f(&MetadataRequest{Topics: slices.Repeat([]string{"abc"}, n)})
		f(&DescribeTopicsRequest{Topics: make([]string, n)})
		f(&CreateTopicRequest{Settings: make([]Setting, n)})
		f(&CreateTopicRequest{Settings: slices.Repeat([]Setting{{"k", "v"}}, n)})
		f(&FetchRequest{Partitions: make([]FetchPartition, n)})
		f(&ListOffsetsRequest{Queries: make([]OffsetQuery, n)})
		f(&ProduceRequest{Batches: slices.Repeat([]Batch{b}, n)})
	}
}

// TestLeast: what an element says of its smallest form is the length of its
// zero value.
func TestLeast(t *testing.T) {
	check(t, new(APIRange))
	check(t, new(NodeAddr))
	check(t, new(TopicMeta))
	check(t, new(PartitionMeta))
	check(t, new(ProduceResult))
	check(t, new(FetchPartition))
	check(t, new(FetchResult))
	check(t, new(OffsetQuery))
	check(t, new(OffsetResult))
	check(t, new(Setting))
	check(t, new(TopicDescription))
	check(t, new(PartitionDescription))
}

func check(t *testing.T, p interface {
	append([]byte) []byte
	least() int
}) {
	t.Helper()
	if got := len(p.append(nil)); got != p.least() {
		t.Errorf("%T: zero value takes %d bytes, least is %d", p, got, p.least())
	}
}

func TestBadFields(t *testing.T) {
	f := func(m Message) {
		t.Helper()
		if err := DecodeBody(new(Reader), blank(m), 0, m.AppendTo(nil, 0)); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%+v: %v", m, err)
		}
	}

	f(&ProduceRequest{Acks: 2})
	f(&ProduceRequest{Acks: -2})
	f(&ProduceRequest{Batches: []Batch{make(Batch, HeaderSize-1)}})
	f(&ProduceRequest{Batches: []Batch{make(Batch, HeaderSize-1), make(Batch, 200)}})
	f(&ListOffsetsRequest{Queries: []OffsetQuery{{Kind: PastFork + 1}}})
	f(&FindCoordinatorRequest{Kind: MirrorCoordinator + 1})
	f(&SkipDamageRequest{Kind: MirrorCoordinator + 1})
	f(&ListDelaysRequest{Limit: MaxListedDelays + 1})
	f(&AlterMirrorRequest{Action: MirrorRewind + 1})
	f(&MirrorFetchRequest{Codec: LZ4})
	f(&SetClientQuotasRequest{Quotas: []ClientQuota{{Value: math.NaN()}}})
	f(&HelloRequest{Client: strings.Repeat("x", MaxString+1)})
	f(&MetadataRequest{Topics: make([]string, MaxCount+1)})
}

func TestFetchResponseWithoutItsRange(t *testing.T) {
	m := &FetchResponse{Partitions: []FetchResult{{Bytes: 5}}}
	head := m.AppendTo(nil, 0)
	if want := 1 + m.Partitions[0].least(); len(head) != want {
		t.Fatalf("%d bytes, want %d: the range follows as a file", len(head), want)
	}
	var back FetchResponse
	if err := DecodeBody(new(Reader), &back, 0, append(head, "range"...)); err != nil || string(back.Partitions[0].Data) != "range" {
		t.Fatalf("%+v, %v", back, err)
	}

	panics := func(results ...FetchResult) {
		t.Helper()
		defer func() {
			if recover() == nil {
				t.Errorf("no panic over %+v", results)
			}
		}()
		(&FetchResponse{Partitions: results}).AppendTo(nil, 0)
	}
	five, four := []byte("range"), []byte("four")
	panics(FetchResult{Bytes: 5, Data: four})
	panics(FetchResult{Bytes: 4, Data: four}, FetchResult{Bytes: 5})             // one here, one as a file
	panics(FetchResult{Bytes: 5}, FetchResult{Bytes: 4, Data: four})             //
	panics(FetchResult{Bytes: 4, Data: five}, FetchResult{Bytes: 5, Data: four}) // the sums agree
}

// TestDecodeAllocs: decoding the requests of the hot paths into a used message
// takes nothing from the heap.
func TestDecodeAllocs(t *testing.T) {
	if testenv.Race {
		t.Skip("not measured under the race detector")
	}
	var r Reader
	for _, m := range messages(t) {
		switch m.(type) {
		case *ProduceRequest, *FetchRequest, *FetchResponse, *ListOffsetsRequest:
			body := m.AppendTo(nil, 0)
			back := blank(m)
			dst := make([]byte, 0, len(body))
			if n := testing.AllocsPerRun(100, func() {
				if err := DecodeBody(&r, back, 0, body); err != nil {
					t.Fatal(err)
				}
				dst = back.AppendTo(dst[:0], 0)
			}); n != 0 {
				t.Errorf("%s: %v allocations to decode and encode", nameOf(m), n)
			}
		}
	}
}

// listedMessages returns the samples that are frozen in brokerapi.txt.
func listedMessages() []Message {
	id := PartitionID{Topic: 1 << 60, Partition: 3}
	rules, ids, text := QueueRules{true, true, true, 5, []int32{6}}, []PartitionID{id}, NullableBytes{Bytes: []byte("b")}
	record := QueueRecord{1, 2, 3, 4, 5, true, true, text, text, []QueueHeader{{text, text}}}
	return []Message{
		&DescribeQueueRequest{Group: "g"},
		&DescribeQueueResponse{IsQueue: true, Rules: rules},
		&QueueHeartbeatRequest{Group: "g", Member: "m", Client: "c", Epoch: 1, Topics: []string{"t"}},
		&QueueHeartbeatResponse{Epoch: 1, IntervalMillis: 2, Rules: rules, HasAssignment: true, Assignment: ids},
		&QueueFetchRequest{Group: "g", Member: "m", Session: 1, Add: ids, Forget: ids, MaxRecords: 2, MaxWaitMillis: 3, Reclaim: true},
		&QueueFetchResponse{LockMillis: 1, IdleMillis: 2, Partitions: []QueuePartition{{id, CodeBusy, true, []QueueRecord{record}}}, Reclaimed: ids},
		&QueueAckRequest{Session: 1, Sets: []QueueAckSet{{id, []QueueAck{{2, AckReject, "r"}}}}, Close: true},
		&QueueAckResponse{LockMillis: 1, Results: []QueueAckResult{{CodeConflict}}},
		&CancelKeysRequest{Session: DelaySession{ID: UUID{1}, Sequence: 2}, Txn: TxnProducer{TxnID: "t", ID: 3, Epoch: 4},
			Topic: id.Topic, Keys: []CancelledKey{{Key: []byte("k")}}, FirstAttempt: true},
		&CancelKeysResponse{Cancelled: 1, More: true},
		&CheckBacklogsRequest{Topics: []string{"t"}},
		&CheckBacklogsResponse{Warnings: []BacklogWarning{{Topic: "t", Group: "g", Kind: "k", Message: "m"}}},
		&LoginsRequest{Request: UUID{1}, Action: LoginsOff},
		&LoginsResponse{Required: true, Open: []NodeID{2}},
		&UserDelaysRequest{Shard: 1, User: "u"},
		&UserDelaysResponse{Pending: 2},
		&RecentBatchesRequest{Topic: "t"},
		&RecentBatchesResponse{Batches: []RecentBatch{{AppendTime: 1, Records: 2}}},
	}
}
