package protocol

import (
	"cmp"
	"fmt"
	"math"
)

// A Key identifies an API.
type Key int16

// The keys that this package describes.
const (
	Produce                 Key = 0
	Fetch                   Key = 1
	ListOffsets             Key = 2
	Metadata                Key = 3
	OffsetCommit            Key = 8
	OffsetFetch             Key = 9
	FindCoordinator         Key = 10
	JoinGroup               Key = 11
	Heartbeat               Key = 12
	LeaveGroup              Key = 13
	SyncGroup               Key = 14
	DescribeGroups          Key = 15
	ListGroups              Key = 16
	SASLHandshake           Key = 17
	APIVersions             Key = 18
	CreateTopics            Key = 19
	DeleteTopics            Key = 20
	DeleteRecords           Key = 21
	InitProducerID          Key = 22
	OffsetForLeaderEpoch    Key = 23
	AddPartitionsToTxn      Key = 24
	AddOffsetsToTxn         Key = 25
	EndTxn                  Key = 26
	TxnOffsetCommit         Key = 28
	DescribeACLs            Key = 29
	CreateACLs              Key = 30
	DeleteACLs              Key = 31
	DescribeConfigs         Key = 32
	AlterConfigs            Key = 33
	SASLAuthenticate        Key = 36
	CreatePartitions        Key = 37
	DeleteGroups            Key = 42
	IncrementalAlterConfigs Key = 44
	OffsetDelete            Key = 47
	DescribeCluster         Key = 60
	ConsumerGroupHeartbeat  Key = 68
	ConsumerGroupDescribe   Key = 69
)

// The keys of share groups.
const (
	ShareGroupHeartbeat       Key = 76
	ShareGroupDescribe        Key = 77
	ShareFetch                Key = 78
	ShareAcknowledge          Key = 79
	DescribeShareGroupOffsets Key = 90
	AlterShareGroupOffsets    Key = 91
	DeleteShareGroupOffsets   Key = 92
)

// The keys that only operators use.
const (
	WriteTxnMarkers              Key = 27
	AlterReplicaLogDirs          Key = 34
	DescribeLogDirs              Key = 35
	ElectLeaders                 Key = 43
	AlterPartitionReassignments  Key = 45
	ListPartitionReassignments   Key = 46
	DescribeClientQuotas         Key = 48
	AlterClientQuotas            Key = 49
	DescribeUserSCRAMCredentials Key = 50
	AlterUserSCRAMCredentials    Key = 51
	DescribeQuorum               Key = 55
	UpdateFeatures               Key = 57
	DescribeProducers            Key = 61
	UnregisterBroker             Key = 64
	DescribeTransactions         Key = 65
	ListTransactions             Key = 66
	ListConfigResources          Key = 74
	DescribeTopicPartitions      Key = 75
	AddRaftVoter                 Key = 80
	RemoveRaftVoter              Key = 81
)

// An API is a kind of request with its range of versions, inclusive.
type API struct {
	Name                   string
	MinVersion, MaxVersion int16
	firstFlexible          int16
}

const never = math.MaxInt16

// APIs describes each key. Clients derive features from the oldest versions:
// librdkafka stops compressing without Produce 0, and needs version 0 of the
// group APIs. Up to 1.7 it also finds the start and the end of a log only with ListOffsets 0.
var APIs = map[Key]API{
	Produce:                 {"Produce", 0, 12, 9},
	Fetch:                   {"Fetch", 4, 17, 12},
	ListOffsets:             {"ListOffsets", 0, 11, 6},
	Metadata:                {"Metadata", 0, 13, 9},
	OffsetCommit:            {"OffsetCommit", 2, 10, 8},
	OffsetFetch:             {"OffsetFetch", 1, 10, 6},
	FindCoordinator:         {"FindCoordinator", 0, 3, 3},
	JoinGroup:               {"JoinGroup", 0, 9, 6},
	Heartbeat:               {"Heartbeat", 0, 4, 4},
	LeaveGroup:              {"LeaveGroup", 0, 5, 4},
	SyncGroup:               {"SyncGroup", 0, 5, 4},
	DescribeGroups:          {"DescribeGroups", 0, 6, 5},
	ListGroups:              {"ListGroups", 0, 5, 3},
	SASLHandshake:           {"SASLHandshake", 0, 1, never},
	APIVersions:             {"APIVersions", 0, 4, 3},
	CreateTopics:            {"CreateTopics", 2, 7, 5},
	DeleteTopics:            {"DeleteTopics", 1, 6, 4},
	DeleteRecords:           {"DeleteRecords", 0, 2, 2},
	InitProducerID:          {"InitProducerID", 0, 5, 2},
	OffsetForLeaderEpoch:    {"OffsetForLeaderEpoch", 2, 4, 4},
	AddPartitionsToTxn:      {"AddPartitionsToTxn", 0, 3, 3},
	AddOffsetsToTxn:         {"AddOffsetsToTxn", 0, 4, 3},
	EndTxn:                  {"EndTxn", 0, 5, 3},
	TxnOffsetCommit:         {"TxnOffsetCommit", 0, 5, 3},
	DescribeACLs:            {"DescribeACLs", 1, 3, 2},
	CreateACLs:              {"CreateACLs", 1, 3, 2},
	DeleteACLs:              {"DeleteACLs", 1, 3, 2},
	DescribeConfigs:         {"DescribeConfigs", 1, 4, 4},
	AlterConfigs:            {"AlterConfigs", 0, 2, 2},
	SASLAuthenticate:        {"SASLAuthenticate", 0, 2, 2},
	CreatePartitions:        {"CreatePartitions", 0, 3, 2},
	DeleteGroups:            {"DeleteGroups", 0, 2, 2},
	IncrementalAlterConfigs: {"IncrementalAlterConfigs", 0, 1, 1},
	OffsetDelete:            {"OffsetDelete", 0, 0, never},
	DescribeCluster:         {"DescribeCluster", 0, 2, 0},
	ConsumerGroupHeartbeat:  {"ConsumerGroupHeartbeat", 0, 1, 0},
	ConsumerGroupDescribe:   {"ConsumerGroupDescribe", 0, 1, 0},
	ShareFetch:              {"ShareFetch", 1, 2, 0},
	ShareAcknowledge:        {"ShareAcknowledge", 1, 2, 0},

	ShareGroupHeartbeat:       {"ShareGroupHeartbeat", 1, 1, 0},
	ShareGroupDescribe:        {"ShareGroupDescribe", 1, 1, 0},
	DescribeShareGroupOffsets: {"DescribeShareGroupOffsets", 0, 1, 0},
	AlterShareGroupOffsets:    {"AlterShareGroupOffsets", 0, 0, 0},
	DeleteShareGroupOffsets:   {"DeleteShareGroupOffsets", 0, 0, 0},

	WriteTxnMarkers:              {"WriteTxnMarkers", 1, 1, 1},
	AlterReplicaLogDirs:          {"AlterReplicaLogDirs", 1, 2, 2},
	DescribeLogDirs:              {"DescribeLogDirs", 1, 5, 2},
	ElectLeaders:                 {"ElectLeaders", 0, 2, 2},
	AlterPartitionReassignments:  {"AlterPartitionReassignments", 0, 1, 0},
	ListPartitionReassignments:   {"ListPartitionReassignments", 0, 0, 0},
	DescribeClientQuotas:         {"DescribeClientQuotas", 0, 1, 1},
	AlterClientQuotas:            {"AlterClientQuotas", 0, 1, 1},
	DescribeUserSCRAMCredentials: {"DescribeUserSCRAMCredentials", 0, 0, 0},
	AlterUserSCRAMCredentials:    {"AlterUserSCRAMCredentials", 0, 0, 0},
	DescribeQuorum:               {"DescribeQuorum", 0, 2, 0},
	UpdateFeatures:               {"UpdateFeatures", 0, 2, 0},
	DescribeProducers:            {"DescribeProducers", 0, 0, 0},
	UnregisterBroker:             {"UnregisterBroker", 0, 0, 0},
	DescribeTransactions:         {"DescribeTransactions", 0, 0, 0},
	ListTransactions:             {"ListTransactions", 0, 2, 0},
	ListConfigResources:          {"ListConfigResources", 0, 1, 0},
	DescribeTopicPartitions:      {"DescribeTopicPartitions", 0, 0, 0},
	AddRaftVoter:                 {"AddRaftVoter", 0, 0, 0},
	RemoveRaftVoter:              {"RemoveRaftVoter", 0, 0, 0},
}

// apiTable is APIs without the cost of hashing, which a request would pay several times.
var apiTable = func() (table [128]API) {
	for key, api := range APIs {
		table[key] = api
	}
	return table
}()

func (k Key) api() API {
	if k < 0 || int(k) >= len(apiTable) {
		return API{}
	}
	return apiTable[k]
}

// unserved names Kafka's other APIs for clients.
var unserved = map[Key]string{
	38: "CreateDelegationToken", 39: "RenewDelegationToken", 40: "ExpireDelegationToken", 41: "DescribeDelegationToken",
	71: "GetTelemetrySubscriptions", 72: "PushTelemetry",

	88: "StreamsGroupHeartbeat", 89: "StreamsGroupDescribe",
}

// Name returns the name of any key, for messages.
func (k Key) Name() string { return cmp.Or(APIs[k].Name, unserved[k], fmt.Sprint("API key ", k)) }

// A Header starts every request.
type Header struct {
	Key           Key
	Version       int16
	CorrelationID int32
	ClientID      string
}

// Supported reports whether this package describes the request.
func (h Header) Supported() bool {
	api := h.Key.api()
	return api.Name != "" && api.MinVersion <= h.Version && h.Version <= api.MaxVersion
}

// Format returns the layout of a supported request and of its response.
func (h Header) Format() Format {
	return Format{Version: h.Version, Flexible: h.Version >= h.Key.api().firstFlexible}
}

// ParseHeader splits a request that comes without its length prefix. The body
// is meaningful only if the request is Supported.
func ParseHeader(frame []byte) (h Header, body []byte, err error) {
	body, err = h.Parse(frame)
	return h, body, err
}

// Parse is ParseHeader into h. It allocates only if the client id changes.
func (h *Header) Parse(frame []byte) (body []byte, err error) {
	d := decoder{rest: frame} // the client id keeps its old encoding in flexible versions
	h.Key = Key(d.int16())
	h.Version = d.int16()
	h.CorrelationID = d.int32()
	d.text(&h.ClientID)
	if h.Supported() {
		d.Format = h.Format()
		d.skipTags()
	}
	return d.rest, d.err
}
