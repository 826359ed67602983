package protocol

import (
	"bytes"
	"encoding/binary"
	"reflect"
	"testing"
)

func TestDecode(t *testing.T) {
	f := func(version int16, body string, want MetadataRequest, wantErr error) {
		t.Helper()
		var got MetadataRequest
		err := Decode([]byte(body), &got, Header{Key: Metadata, Version: version}.Format())
		if err != wantErr || err == nil && !reflect.DeepEqual(got, want) {
			t.Fatalf("%#v, %v; want %#v, %v", got, err, want, wantErr)
		}
	}
	one := []MetadataQuery{{Name: "t"}}

	f(1, "\xff\xff\xff\xff", MetadataRequest{AutoCreate: 1}, nil)
	f(1, "\x00\x00\x00\x00", MetadataRequest{Topics: []MetadataQuery{}, AutoCreate: 1}, nil)
	f(4, "\x00\x00\x00\x01\x00\x01t\x00", MetadataRequest{Topics: one}, nil)
	f(9, "\x02\x02t\x01\x07\x03tag\x00\x00\x01\x00", MetadataRequest{Topics: one, TopicOperations: true}, nil) // an unknown tag
	f(4, "\x00\x00\x00\x01\x00\x01t", MetadataRequest{}, errTruncated)
	f(1, "\x7f\xff\xff\xff", MetadataRequest{}, errLength)
	f(1, "\xff\xff\xff\xfe", MetadataRequest{}, errLength)
	f(1, string(binary.BigEndian.AppendUint32(nil, MaxElements+1))+string(make([]byte, 4*MaxElements)), MetadataRequest{}, errElements)
}

func TestTaggedFields(t *testing.T) {
	f := func(m APIVersionsResponse, tags string) {
		t.Helper()
		var got APIVersionsResponse
		m.APIs = []VersionRange{}
		format := Format{3, true}
		b := Marshal(&m, format)
		if err := Decode(b, &got, format); err != nil || string(b[7:]) != tags || !reflect.DeepEqual(got, m) {
			t.Fatalf("%q decodes to %+v, %v", b, got, err)
		}
	}
	f(APIVersionsResponse{FeaturesEpoch: -1}, "\x00")
	f(APIVersionsResponse{}, "\x01\x01\x08\x00\x00\x00\x00\x00\x00\x00\x00")
	f(APIVersionsResponse{FeaturesEpoch: -1, Finalized: []FinalizedFeature{{"f", 2, 1}}}, "\x01\x02\x08\x02\x02f\x00\x02\x00\x01\x00")
}

var requests = []any{
	APIVersionsResponse{}, // for its tagged fields
	ProduceRequest{}, FetchRequest{}, ListOffsetsRequest{}, OffsetForLeaderEpochRequest{}, DeleteRecordsRequest{},
	APIVersionsRequest{}, MetadataRequest{}, DescribeClusterRequest{}, FindCoordinatorRequest{},
	JoinGroupRequest{}, SyncGroupRequest{}, HeartbeatRequest{}, LeaveGroupRequest{}, DescribeGroupsRequest{}, ListGroupsRequest{},
	ConsumerGroupHeartbeatRequest{}, ConsumerGroupDescribeRequest{},
	DeleteGroupsRequest{}, OffsetCommitRequest{}, OffsetFetchRequest{}, OffsetDeleteRequest{},
	InitProducerIDRequest{}, AddPartitionsToTxnRequest{}, AddOffsetsToTxnRequest{}, EndTxnRequest{}, TxnOffsetCommitRequest{},
	CreateTopicsRequest{}, DeleteTopicsRequest{}, CreatePartitionsRequest{}, DescribeConfigsRequest{},
	AlterConfigsRequest[Config]{}, AlterConfigsRequest[ConfigChange]{},
	SASLHandshakeRequest{}, SASLAuthenticateRequest{}, ACLFilter{}, CreateACLsRequest{}, DeleteACLsRequest{},
	WriteTxnMarkersRequest{}, AlterReplicaLogDirsRequest{}, DescribeLogDirsRequest{}, ElectLeadersRequest{},
	AlterReassignmentsRequest{}, ListReassignmentsRequest{}, DescribeClientQuotasRequest{}, AlterClientQuotasRequest{},
	DescribeUsersRequest{}, AlterUsersRequest{}, DescribeQuorumRequest{}, UpdateFeaturesRequest{},
	DescribeProducersRequest{}, UnregisterBrokerRequest{}, DescribeTransactionsRequest{}, ListTransactionsRequest{},
	AddVoterRequest{}, RemoveVoterRequest{}, ListConfigResourcesRequest{}, DescribeTopicPartitionsRequest{},
	ShareGroupHeartbeatRequest{}, ShareFetchRequest{}, ShareAcknowledgeRequest{},
	DescribeShareOffsetsRequest{}, AlterShareOffsetsRequest{}, DeleteShareOffsetsRequest{},
}

// FuzzRequests checks that whatever decodes has a stable encoding.
func FuzzRequests(f *testing.F) {
	for i := range requests {
		var e Encoder
		e.Request(Header{Key: Metadata, Version: int16(i % 13)}, reflect.New(reflect.TypeOf(requests[i])).Interface())
		f.Add(uint8(i), e.Bytes[4:])
	}
	f.Fuzz(func(t *testing.T, kind uint8, frame []byte) {
		h, body, err := ParseHeader(frame)
		typ := reflect.TypeOf(requests[int(kind)%len(requests)])
		first, second := reflect.New(typ).Interface(), reflect.New(typ).Interface()
		if err != nil || Decode(body, first, h.Format()) != nil {
			return
		}
		encoded := Marshal(first, h.Format())
		if err := Decode(encoded, second, h.Format()); err != nil || !bytes.Equal(Marshal(second, h.Format()), encoded) {
			t.Fatalf("%+v became %+v: %v", first, second, err)
		}
	})
}
