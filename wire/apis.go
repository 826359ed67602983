package wire

import "fmt"

// An API numbers a kind of request. Numbers never change their meaning.
type API uint16

// A Version numbers the form of one API's messages.
type Version uint16

// The APIs. 0 is none, so that a frame of zeros asks for nothing.
const (
	APIHello          API = 1
	APIMetadata       API = 2
	APIProduce        API = 3
	APIFetch          API = 4
	APIListOffsets    API = 5
	APIInitProducer   API = 6
	APICreateTopic    API = 7
	APIDeleteTopic    API = 8
	APIDescribeTopics API = 9
	APITrim           API = 10
	APIRecovery       API = 11
	APIIntroduce      API = 12 // this and the next two: on the peer listener only
	APIRaft           API = 13
	APICommand        API = 14

	APIBrokerHeartbeat  API = 15 // peer listener
	APIPullMetadata     API = 16 // peer listener
	APIDescribeReplicas API = 17 // peer listener

	APIFindCoordinator API = 18
	APIJoinGroup       API = 19
	APISyncGroup       API = 20
	APIGroupHeartbeat  API = 21
	APILeaveGroup      API = 22
	APIOffsetCommit    API = 23
	APIOffsetFetch     API = 24
	APIListGroups      API = 25
	APIDescribeGroup   API = 26
	APIDeleteGroup     API = 27
	APIPartitionLag    API = 28 // peer listener

	APIReplicaFetch API = 29 // peer listener
	APIReplicaRead  API = 30 // peer listener

	APIInitTxn         API = 31
	APIEndTxn          API = 32
	APITxnOffsetCommit API = 33
	APIListTxns        API = 34
	APIAbortTxn        API = 35 // both listeners
	APIJoinTxn         API = 36 // peer listener
	APIWriteMarkers    API = 37 // peer listener
	APIResolveTxn      API = 38 // peer listener

	APISchedule    API = 39
	APICancelDelay API = 40
	APIListDelays  API = 41
	APIRelease     API = 42 // peer listener

	APIDescribeCluster API = 43
	APIListPartitions  API = 44
	APIAlterTopic      API = 45
	APIAlterCluster    API = 46
	APINodeStatus      API = 47 // peer listener

	APICompact      API = 48 // both listeners
	APIDescribeTier API = 49
	APIRestoreTopic API = 50

	APIAlterMirror     API = 51
	APIDescribeMirrors API = 52
	APIMirrorFetch     API = 53
	APIMirrorHold      API = 54

	APIAuthenticate API = 55
	APIAlterUser    API = 56
	APIListUsers    API = 57
	APIAlterACLs    API = 58
	APIListACLs     API = 59
	APICheckACL     API = 60
	APISetQuota     API = 61
	APIListQuotas   API = 62
	APIReadAudit    API = 63 // both listeners
	APIEvents       API = 64 // both listeners

	APIHealth     API = 65 // both listeners
	APISkipDamage API = 66

	APIPrepareHandler API = 67
	APIPurge          API = 68 // both listeners

	APIExportDelays API = 69
	APIImportDelays API = 70 // peer listener

	APISetClientQuotas API = 71

	APICheckMirror API = 72

	APIBackup API = 73 // both listeners
	APIManage API = 74 // both listeners
)

// apis has one row per API.
var apis = [...]struct {
	name              string
	min, max          Version
	request, response func() Message
	memory            int // heap a decoded request takes at most, per byte of its body
}{
	APIHello:          {"Hello", 0, 0, fresh[HelloRequest], fresh[HelloResponse], 2},
	APIMetadata:       {"Metadata", 0, 1, fresh[MetadataRequest], fresh[MetadataResponse], 40},
	APIProduce:        {"Produce", 0, 1, fresh[ProduceRequest], fresh[ProduceResponse], 1},
	APIFetch:          {"Fetch", 0, 2, fresh[FetchRequest], fresh[FetchResponse], 4},
	APIListOffsets:    {"ListOffsets", 0, 1, fresh[ListOffsetsRequest], fresh[ListOffsetsResponse], 4},
	APIInitProducer:   {"InitProducer", 0, 0, fresh[InitProducerRequest], fresh[InitProducerResponse], 1},
	APICreateTopic:    {"CreateTopic", 0, 1, fresh[CreateTopicRequest], fresh[CreateTopicResponse], 40},
	APIDeleteTopic:    {"DeleteTopic", 0, 0, fresh[DeleteTopicRequest], fresh[DeleteTopicResponse], 1},
	APIDescribeTopics: {"DescribeTopics", 0, 3, fresh[DescribeTopicsRequest], fresh[DescribeTopicsResponse], 40},
	APITrim:           {"Trim", 0, 0, fresh[TrimRequest], fresh[TrimResponse], 1},
	APIRecovery:       {"Recovery", 0, 0, fresh[RecoveryRequest], fresh[RecoveryResponse], 1},
	APIIntroduce:      {"Introduce", 0, 0, fresh[IntroduceRequest], fresh[IntroduceResponse], 1},
	APIRaft:           {"Raft", 0, 1, fresh[RaftRequest], fresh[RaftResponse], 40},
	APICommand:        {"Command", 0, 0, fresh[CommandRequest], fresh[CommandResponse], 1},

	APIBrokerHeartbeat:  {"BrokerHeartbeat", 0, 2, fresh[BrokerHeartbeatRequest], fresh[BrokerHeartbeatResponse], 1},
	APIPullMetadata:     {"PullMetadata", 0, 0, fresh[PullMetadataRequest], fresh[PullMetadataResponse], 1},
	APIDescribeReplicas: {"DescribeReplicas", 0, 0, fresh[DescribeReplicasRequest], fresh[DescribeReplicasResponse], 4},

	APIFindCoordinator: {"FindCoordinator", 0, 0, fresh[FindCoordinatorRequest], fresh[FindCoordinatorResponse], 1},
	APIJoinGroup:       {"JoinGroup", 0, 0, fresh[JoinGroupRequest], fresh[JoinGroupResponse], 40},
	APISyncGroup:       {"SyncGroup", 0, 0, fresh[SyncGroupRequest], fresh[SyncGroupResponse], 2},
	APIGroupHeartbeat:  {"GroupHeartbeat", 0, 0, fresh[GroupHeartbeatRequest], fresh[GroupHeartbeatResponse], 2},
	APILeaveGroup:      {"LeaveGroup", 0, 0, fresh[LeaveGroupRequest], fresh[LeaveGroupResponse], 2},
	APIOffsetCommit:    {"OffsetCommit", 0, 0, fresh[OffsetCommitRequest], fresh[OffsetCommitResponse], 8},
	APIOffsetFetch:     {"OffsetFetch", 0, 0, fresh[OffsetFetchRequest], fresh[OffsetFetchResponse], 4},
	APIListGroups:      {"ListGroups", 0, 0, fresh[ListGroupsRequest], fresh[ListGroupsResponse], 1},
	APIDescribeGroup:   {"DescribeGroup", 0, 0, fresh[DescribeGroupRequest], fresh[DescribeGroupResponse], 2},
	APIDeleteGroup:     {"DeleteGroup", 0, 0, fresh[DeleteGroupRequest], fresh[DeleteGroupResponse], 4},
	APIPartitionLag:    {"PartitionLag", 0, 0, fresh[PartitionLagRequest], fresh[PartitionLagResponse], 8},

	APIReplicaFetch: {"ReplicaFetch", 0, 1, fresh[ReplicaFetchRequest], fresh[ReplicaFetchResponse], 4},
	APIReplicaRead:  {"ReplicaRead", 0, 1, fresh[ReplicaReadRequest], fresh[ReplicaReadResponse], 1},

	APIInitTxn:         {"InitTxn", 0, 0, fresh[InitTxnRequest], fresh[InitTxnResponse], 2},
	APIEndTxn:          {"EndTxn", 0, 0, fresh[EndTxnRequest], fresh[EndTxnResponse], 2},
	APITxnOffsetCommit: {"TxnOffsetCommit", 0, 0, fresh[TxnOffsetCommitRequest], fresh[TxnOffsetCommitResponse], 8},
	APIListTxns:        {"ListTxns", 0, 0, fresh[ListTxnsRequest], fresh[ListTxnsResponse], 2},
	APIAbortTxn:        {"AbortTxn", 0, 0, fresh[AbortTxnRequest], fresh[AbortTxnResponse], 2},
	APIJoinTxn:         {"JoinTxn", 0, 0, fresh[JoinTxnRequest], fresh[JoinTxnResponse], 2},
	APIWriteMarkers:    {"WriteMarkers", 0, 0, fresh[WriteMarkersRequest], fresh[WriteMarkersResponse], 4},
	APIResolveTxn:      {"ResolveTxn", 0, 0, fresh[ResolveTxnRequest], fresh[ResolveTxnResponse], 1},

	APISchedule:    {"Schedule", 0, 0, fresh[ScheduleRequest], fresh[ScheduleResponse], 4},
	APICancelDelay: {"CancelDelay", 0, 0, fresh[CancelDelayRequest], fresh[CancelDelayResponse], 1},
	APIListDelays:  {"ListDelays", 0, 0, fresh[ListDelaysRequest], fresh[ListDelaysResponse], 1},
	APIRelease:     {"Release", 0, 0, fresh[ReleaseRequest], fresh[ReleaseResponse], 1},

	APIDescribeCluster: {"DescribeCluster", 0, 1, fresh[DescribeClusterRequest], fresh[DescribeClusterResponse], 1},
	APIListPartitions:  {"ListPartitions", 0, 0, fresh[ListPartitionsRequest], fresh[ListPartitionsResponse], 2},
	APIAlterTopic:      {"AlterTopic", 0, 1, fresh[AlterTopicRequest], fresh[AlterTopicResponse], 40},
	APIAlterCluster:    {"AlterCluster", 0, 0, fresh[AlterClusterRequest], fresh[AlterClusterResponse], 8},
	APINodeStatus:      {"NodeStatus", 0, 0, fresh[NodeStatusRequest], fresh[NodeStatusResponse], 4},

	APICompact:      {"Compact", 0, 0, fresh[CompactRequest], fresh[CompactResponse], 1},
	APIDescribeTier: {"DescribeTier", 0, 0, fresh[DescribeTierRequest], fresh[DescribeTierResponse], 2},
	APIRestoreTopic: {"RestoreTopic", 0, 0, fresh[RestoreTopicRequest], fresh[RestoreTopicResponse], 40},

	APIAlterMirror:     {"AlterMirror", 0, 1, fresh[AlterMirrorRequest], fresh[AlterMirrorResponse], 40},
	APIDescribeMirrors: {"DescribeMirrors", 0, 1, fresh[DescribeMirrorsRequest], fresh[DescribeMirrorsResponse], 2},
	APIMirrorFetch:     {"MirrorFetch", 0, 0, fresh[MirrorFetchRequest], fresh[MirrorFetchResponse], 4},
	APIMirrorHold:      {"MirrorHold", 0, 0, fresh[MirrorHoldRequest], fresh[MirrorHoldResponse], 4},

	APIAuthenticate: {"Authenticate", 0, 0, fresh[AuthenticateRequest], fresh[AuthenticateResponse], 4},
	APIAlterUser:    {"AlterUser", 0, 0, fresh[AlterUserRequest], fresh[AlterUserResponse], 40},
	APIListUsers:    {"ListUsers", 0, 0, fresh[ListUsersRequest], fresh[ListUsersResponse], 4},
	APIAlterACLs:    {"AlterACLs", 0, 0, fresh[AlterACLsRequest], fresh[AlterACLsResponse], 40},
	APIListACLs:     {"ListACLs", 0, 0, fresh[ListACLsRequest], fresh[ListACLsResponse], 4},
	APICheckACL:     {"CheckACL", 0, 0, fresh[CheckACLRequest], fresh[CheckACLResponse], 4},
	APISetQuota:     {"SetQuota", 0, 0, fresh[SetQuotaRequest], fresh[SetQuotaResponse], 4},
	APIListQuotas:   {"ListQuotas", 0, 1, fresh[ListQuotasRequest], fresh[ListQuotasResponse], 4},
	APIReadAudit:    {"ReadAudit", 0, 0, fresh[ReadAuditRequest], fresh[ReadAuditResponse], 4},
	APIEvents:       {"Events", 0, 0, fresh[EventsRequest], fresh[EventsResponse], 4},

	APIHealth:     {"Health", 0, 0, fresh[HealthRequest], fresh[HealthResponse], 1},
	APISkipDamage: {"SkipDamage", 0, 0, fresh[SkipDamageRequest], fresh[SkipDamageResponse], 1},

	APIPrepareHandler: {"PrepareHandler", 0, 0, fresh[PrepareHandlerRequest], fresh[PrepareHandlerResponse], 2},
	APIPurge:          {"Purge", 0, 0, fresh[PurgeRequest], fresh[PurgeResponse], 1},

	APIExportDelays: {"ExportDelays", 0, 1, fresh[ExportDelaysRequest], fresh[ExportDelaysResponse], 8},
	APIImportDelays: {"ImportDelays", 0, 1, fresh[ImportDelaysRequest], fresh[ImportDelaysResponse], 8},

	APISetClientQuotas: {"SetClientQuotas", 0, 0, fresh[SetClientQuotasRequest], fresh[SetClientQuotasResponse], 40},

	APICheckMirror: {"CheckMirror", 0, 0, fresh[CheckMirrorRequest], fresh[CheckMirrorResponse], 40},

	APIBackup: {"Backup", 0, 0, fresh[BackupRequest], fresh[BackupResponse], 4},
	APIManage: {"Manage", 0, 0, fresh[ManageRequest], fresh[ManageResponse], 4},
}

func fresh[T any, P interface {
	*T
	Message
}]() Message {
	return P(new(T))
}

// Known reports whether this build speaks the API in any version.
func (a API) Known() bool { return a > 0 && int(a) < len(apis) }

// Supports reports whether this build speaks version v of the API.
func (a API) Supports(v Version) bool {
	return a.Known() && apis[a].min <= v && v <= apis[a].max
}

// String returns the API's name, such as Produce.
func (a API) String() string {
	if a.Known() {
		return apis[a].name
	}
	return fmt.Sprintf("API %d", uint16(a))
}

// NewRequest returns an empty request of the API, which must be known.
func (a API) NewRequest() Message { return apis[a].request() }

// NewResponse returns an empty response of the API, which must be known.
func (a API) NewResponse() Message { return apis[a].response() }

// RequestMemory returns the bytes that a request of the API with a body of
// that many bytes may hold once decoded, the body included: what admission
// takes from a budget before it decodes. The API must be known.
func (a API) RequestMemory(body int) int64 { return int64(body) * int64(1+apis[a].memory) }

// APIs returns the versions this build speaks, as Hello's answer lists them.
func APIs() []APIRange {
	var all []APIRange
	for a := range API(len(apis)) {
		if a.Known() {
			all = append(all, APIRange{a, apis[a].min, apis[a].max})
		}
	}
	return all
}

// A Message is the body of a request or response.
type Message interface {
	// API returns the API the message belongs to.
	API() API
	// AppendTo appends the body in the form of version v.
	AppendTo(dst []byte, v Version) []byte
	// Decode replaces the message by the body at r, whose form is version v.
	// Slices of the message are used again; byte slices and batches alias the
	// reader's bytes. Faults stay in r: use DecodeBody for a whole body.
	Decode(r *Reader, v Version)
}

// DecodeBody decodes the whole of body into m through r. Bytes left over are
// an error, except in Hello, where they may be fields of a version yet to
// come. Errors wrap ErrCorrupt; a server answers them with INVALID_REQUEST.
func DecodeBody(r *Reader, m Message, v Version, body []byte) error {
	r.Reset(body)
	m.Decode(r, v)
	err := r.Err()
	if m.API() != APIHello {
		err = r.Finish()
	}
	if err != nil {
		return fmt.Errorf("%s version %d: %w", m.API(), v, err)
	}
	return nil
}
