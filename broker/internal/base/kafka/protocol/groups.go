package protocol

// JoinGroup enters a member into the group's next generation.
type (
	JoinGroupRequest struct {
		Group                  string
		SessionTimeoutMillis   int32
		RebalanceTimeoutMillis int32 `v:"1+" absent:"-1"`
		Member                 string
		Instance               string `v:"5+" null:"zero"`
		ProtocolType           string
		Protocols              []GroupProtocol
		Reason                 string `v:"8+" null:"zero"`
	}
	GroupProtocol struct {
		Name     string
		Metadata []byte
	}
	JoinGroupResponse struct {
		ThrottleMillis int32 `v:"2+"`
		Code           Code
		Generation     int32
		ProtocolType   string `v:"7+" null:"zero"`
		Protocol       string
		Leader         string
		SkipAssignment bool `v:"9+"`
		Member         string
		Members        []JoinedMember
	}
	JoinedMember struct {
		Member   string
		Instance string `v:"5+" null:"zero"`
		Metadata []byte
	}
)

// SyncGroup distributes the assignments that the group's leader computed.
type (
	SyncGroupRequest struct {
		Group        string
		Generation   int32
		Member       string
		Instance     string `v:"3+" null:"zero"`
		ProtocolType string `v:"5+" null:"zero"`
		Protocol     string `v:"5+" null:"zero"`
		Assignments  []MemberAssignment
	}
	MemberAssignment struct {
		Member     string
		Assignment []byte
	}
	SyncGroupResponse struct {
		ThrottleMillis int32 `v:"1+"`
		Code           Code
		ProtocolType   string `v:"5+" null:"zero"`
		Protocol       string `v:"5+" null:"zero"`
		Assignment     []byte
	}
)

// Heartbeat keeps a member alive.
type (
	HeartbeatRequest struct {
		Group      string
		Generation int32
		Member     string
		Instance   string `v:"3+" null:"zero"`
	}
	HeartbeatResponse struct {
		ThrottleMillis int32 `v:"1+"`
		Code           Code
	}
)

// LeaveGroup removes members.
type (
	LeaveGroupRequest struct {
		Group   string
		Member  string          `v:"0-2"`
		Members []LeavingMember `v:"3+"`
	}
	LeavingMember struct {
		Member   string
		Instance string `null:"zero"`
		Reason   string `v:"5+" null:"zero"`
	}
	LeaveGroupResponse struct {
		ThrottleMillis int32 `v:"1+"`
		Code           Code
		Members        []LeaveResult `v:"3+"`
	}
	LeaveResult struct {
		Member   string
		Instance string `null:"zero"`
		Code     Code
	}
)

// DescribeGroups shows members and assignments.
type (
	DescribeGroupsRequest struct {
		Groups     []string
		Operations bool `v:"3+"`
	}
	DescribeGroupsResponse struct {
		ThrottleMillis int32 `v:"1+"`
		Groups         []GroupDescription
	}
	GroupDescription struct {
		Code         Code
		Message      string `v:"6+" null:"zero"`
		Group        string
		State        string
		ProtocolType string
		Protocol     string
		Members      []MemberDescription
		Operations   int32 `v:"3+"`
	}
	MemberDescription struct {
		Member     string
		Instance   string `v:"4+" null:"zero"`
		ClientID   string
		ClientHost string
		Metadata   []byte
		Assignment []byte
	}
)

// A ConsumerSubscription is the metadata of a member of protocol type "consumer".
type ConsumerSubscription struct {
	Version  int16
	Topics   []string
	UserData []byte
}

// A ConsumerAssignment is the content of an assignment of protocol type
// "consumer".
type ConsumerAssignment struct {
	Version  int16
	Topics   []Topic[int32]
	UserData []byte
}

// ListGroups lists the groups that one broker coordinates.
type (
	ListGroupsRequest struct {
		States []string `v:"4+"`
		Types  []string `v:"5+"`
	}
	ListGroupsResponse struct {
		ThrottleMillis int32 `v:"1+"`
		Code           Code
		Groups         []ListedGroup
	}
	ListedGroup struct {
		Group        string
		ProtocolType string
		State        string `v:"4+"`
		Type         string `v:"5+"`
	}
)

// DeleteGroups removes empty groups with their offsets.
type (
	DeleteGroupsRequest struct {
		Groups []string
	}
	DeleteGroupsResponse struct {
		ThrottleMillis int32
		Results        []GroupCode
	}
	GroupCode struct {
		Group string
		Code  Code
	}
)

// An OffsetTopic is a topic in OffsetCommit, TxnOffsetCommit and OffsetFetch.
type OffsetTopic[P any] struct {
	Name       string   `v:"0-9"`
	ID         [16]byte `v:"10+"`
	Partitions []P
}

// OffsetCommit stores a group's positions.
type (
	OffsetCommitRequest struct {
		Group           string
		Generation      int32
		Member          string
		Instance        string `v:"7+" null:"zero"`
		RetentionMillis int64  `v:"2-4"`
		Topics          []OffsetTopic[Commit]
	}
	Commit struct {
		Partition   int32
		Offset      int64
		LeaderEpoch int32 `v:"6+" absent:"-1"`
		Metadata    string
	}
	OffsetCommitResponse struct {
		ThrottleMillis int32 `v:"3+"`
		Topics         []OffsetTopic[PartitionCode]
	}
)

// OffsetFetch reads a group's positions. A null topic list means all.
type (
	OffsetFetchRequest struct {
		Group         string               `v:"0-7"`
		Topics        []OffsetTopic[int32] `v:"0-7" null:"zero"`
		Groups        []GroupOffsetsQuery  `v:"8+"`
		RequireStable bool                 `v:"7+"`
	}
	GroupOffsetsQuery struct {
		Group  string
		Member string               `v:"9+" null:"zero"`
		Epoch  int32                `v:"9+" absent:"-1"`
		Topics []OffsetTopic[int32] `null:"zero"`
	}
	OffsetFetchResponse struct {
		ThrottleMillis int32                    `v:"3+"`
		Topics         []OffsetTopic[Committed] `v:"0-7"`
		Code           Code                     `v:"2-7"`
		Groups         []GroupOffsets           `v:"8+"`
	}
	GroupOffsets struct {
		Group  string
		Topics []OffsetTopic[Committed]
		Code   Code
	}
	Committed struct {
		Partition   int32
		Offset      int64
		LeaderEpoch int32 `v:"5+"`
		Metadata    string
		Code        Code
	}
)

// OffsetDelete removes some of a group's positions.
type (
	OffsetDeleteRequest struct {
		Group  string
		Topics []Topic[int32]
	}
	OffsetDeleteResponse struct {
		Code           Code
		ThrottleMillis int32
		Topics         []Topic[PartitionCode]
	}
)
