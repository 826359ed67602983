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

// OffsetCommit stores a group's positions.
type (
	OffsetCommitRequest struct {
		Group           string
		Generation      int32
		Member          string
		Instance        string `v:"7+" null:"zero"`
		RetentionMillis int64  `v:"2-4"`
		Topics          []Topic[Commit]
	}
	Commit struct {
		Partition   int32
		Offset      int64
		LeaderEpoch int32 `v:"6+" absent:"-1"`
		Metadata    string
	}
	OffsetCommitResponse struct {
		ThrottleMillis int32 `v:"3+"`
		Topics         []Topic[PartitionCode]
	}
)

// OffsetFetch reads a group's positions. A null topic list means all.
type (
	OffsetFetchRequest struct {
		Group         string
		Topics        []Topic[int32] `null:"zero"`
		RequireStable bool           `v:"7+"`
	}
	OffsetFetchResponse struct {
		ThrottleMillis int32 `v:"3+"`
		Topics         []Topic[Committed]
		Code           Code `v:"2+"`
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
