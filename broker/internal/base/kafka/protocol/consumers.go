package protocol

// ConsumerGroupHeartbeat is the only request of a member in the consumer protocol.
// A null field, or a timeout of -1, means unchanged.
type (
	ConsumerGroupHeartbeatRequest struct {
		Group                  string
		Member                 string
		Epoch                  int32
		Instance               *string
		Rack                   *string
		RebalanceTimeoutMillis int32
		Topics                 []string `null:"zero"`
		Pattern                *string  `v:"1+"`
		Assignor               *string
		Owned                  []PartitionsByID `null:"zero"`
	}
	PartitionsByID struct {
		ID         [16]byte
		Partitions []int32
	}
	ConsumerGroupHeartbeatResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		Member         string `null:"zero"`
		Epoch          int32
		IntervalMillis int32
		Assignment     HeartbeatAssignment `null:"zero"`
	}
	HeartbeatAssignment struct {
		Topics []PartitionsByID
	}
)

// ConsumerGroupDescribe shows groups that use the consumer protocol.
type (
	ConsumerGroupDescribeRequest struct {
		Groups     []string
		Operations bool
	}
	ConsumerGroupDescribeResponse struct {
		ThrottleMillis int32
		Groups         []ConsumerGroup
	}
	ConsumerGroup struct {
		Code            Code
		Message         string `null:"zero"`
		Group           string
		State           string
		Epoch           int32
		AssignmentEpoch int32
		Assignor        string
		Members         []ConsumerGroupMember
		Operations      int32
	}
	ConsumerGroupMember struct {
		Member     string
		Instance   string `null:"zero"`
		Rack       string `null:"zero"`
		Epoch      int32
		ClientID   string
		ClientHost string
		Topics     []string
		Pattern    string
		Assignment DescribedAssignment
		Target     DescribedAssignment
		Upgraded   bool `v:"1+"` // MemberType: 0 is classic, 1 consumer
	}
	DescribedAssignment struct {
		Topics []DescribedPartitions
	}
	DescribedPartitions struct {
		ID         [16]byte
		Name       string
		Partitions []int32
	}
)
