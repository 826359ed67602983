package protocol

// ShareGroupHeartbeat is how a member of a share group joins, subscribes and leaves. A null
// field means unchanged. Its response is a ConsumerGroupHeartbeatResponse.
type ShareGroupHeartbeatRequest struct {
	Group  string
	Member string
	Epoch  int32
	Rack   *string
	Topics []string `null:"zero"`
}

// ShareGroupDescribe shows share groups. Its request is a ConsumerGroupDescribeRequest.
type (
	ShareGroupDescribeResponse struct {
		ThrottleMillis int32
		Groups         []ShareGroup
	}
	ShareGroup struct {
		Code            Code
		Message         string `null:"zero"`
		Group           string
		State           string
		Epoch           int32
		AssignmentEpoch int32
		Assignor        string
		Members         []ShareGroupMember
		Operations      int32
	}
	ShareGroupMember struct {
		Member     string
		Rack       string `null:"zero"`
		Epoch      int32
		ClientID   string
		ClientHost string
		Topics     []string
		Assignment DescribedAssignment
	}
)

// DescribeShareGroupOffsets returns the first unfinished offset of partitions.
type (
	DescribeShareOffsetsRequest struct {
		Groups []ShareOffsetsQuery
	}
	ShareOffsetsQuery struct {
		Group  string
		Topics []Topic[int32] `null:"zero"` // null: all
	}
	DescribeShareOffsetsResponse struct {
		ThrottleMillis int32
		Groups         []ShareOffsets
	}
	ShareOffsets struct {
		Group   string
		Topics  []ShareOffsetTopic[ShareOffset]
		Code    Code
		Message string `null:"zero"`
	}
	ShareOffsetTopic[P any] struct {
		Name       string
		ID         [16]byte
		Partitions []P
	}
	ShareOffset struct {
		Partition   int32
		Start       int64
		LeaderEpoch int32
		Lag         int64 `v:"1+" absent:"-1"`
		Code        Code
		Message     string `null:"zero"`
	}
)

// AlterShareGroupOffsets moves an empty share group.
type (
	AlterShareOffsetsRequest struct {
		Group  string
		Topics []Topic[ShareStart]
	}
	ShareStart struct {
		Partition int32
		Offset    int64
	}
	AlterShareOffsetsResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		Topics         []ShareOffsetTopic[AlteredShareOffset]
	}
	AlteredShareOffset struct {
		Partition int32
		Code      Code
		Message   string `null:"zero"`
	}
)

// DeleteShareGroupOffsets makes an empty share group forget topics.
type (
	DeleteShareOffsetsRequest struct {
		Group  string
		Topics []ShareTopicName
	}
	ShareTopicName struct {
		Name string
	}
	DeleteShareOffsetsResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		Topics         []DeletedShareOffsets
	}
	DeletedShareOffsets struct {
		Name    string
		ID      [16]byte
		Code    Code
		Message string `null:"zero"`
	}
)
