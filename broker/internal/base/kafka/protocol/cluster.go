package protocol

// APIVersions lists what the listener serves.
type (
	APIVersionsRequest struct {
		Software        string `v:"3+"`
		SoftwareVersion string `v:"3+"`
	}
	APIVersionsResponse struct {
		Code           Code
		APIs           []VersionRange
		ThrottleMillis int32              `v:"1+"`
		Supported      []SupportedFeature `tag:"0"`
		FeaturesEpoch  int64              `tag:"1" absent:"-1"`
		Finalized      []FinalizedFeature `tag:"2"`
	}
	SupportedFeature struct {
		Name     string
		Min, Max int16
	}
	FinalizedFeature struct {
		Name     string
		Max, Min int16
	}
	VersionRange struct {
		Key Key
		Min int16
		Max int16
	}
)

// Metadata describes brokers and topics. A null topic list means all topics, and
// so does an empty one in version 0.
type (
	MetadataRequest struct {
		Topics            []MetadataQuery `null:"zero"`
		AutoCreate        int8            `v:"4+" absent:"1"`
		ClusterOperations bool            `v:"8-10"`
		TopicOperations   bool            `v:"8+"`
	}
	MetadataQuery struct {
		ID   [16]byte `v:"10+"`
		Name string   `null:"zero"`
	}
	MetadataResponse struct {
		ThrottleMillis int32 `v:"3+"`
		Brokers        []Broker
		ClusterID      string `v:"2+"`
		Controller     int32  `v:"1+"`
		Topics         []TopicMetadata
		Operations     int32 `v:"8-10"`
		Code           Code  `v:"13+"`
	}
	Broker struct {
		Node int32
		Host string
		Port int32
		Rack string `v:"1+" null:"zero"`
	}
	TopicMetadata struct {
		Code       Code
		Name       string
		ID         [16]byte `v:"10+"`
		Internal   bool     `v:"1+"`
		Partitions []PartitionMetadata
		Operations int32 `v:"8+"`
	}
	PartitionMetadata struct {
		Code        Code
		Partition   int32
		Leader      int32
		LeaderEpoch int32 `v:"7+"`
		Replicas    []int32
		ISR         []int32
		Offline     []int32 `v:"5+"`
	}
)

// DescribeCluster lists the brokers.
type (
	DescribeClusterRequest struct {
		Operations   bool
		EndpointType int8 `v:"1+" absent:"1"` // 1: brokers; 2: controllers
		Fenced       bool `v:"2+"`
	}
	DescribeClusterResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		EndpointType   int8   `v:"1+"`
		ClusterID      string
		Controller     int32
		Brokers        []ClusterBroker
		Operations     int32
	}
	ClusterBroker struct {
		Node   int32
		Host   string
		Port   int32
		Rack   string `null:"zero"`
		Fenced bool   `v:"2+"`
	}
)

// FindCoordinator names the broker of a group (type 0) or a transactional id (1).
type (
	FindCoordinatorRequest struct {
		Key  string
		Type int8 `v:"1+"`
	}
	FindCoordinatorResponse struct {
		ThrottleMillis int32 `v:"1+"`
		Code           Code
		Message        string `v:"1+" null:"zero"`
		Node           int32
		Host           string
		Port           int32
	}
)

// DescribeTopicPartitions describes topics page by page. No names means all topics.
type (
	DescribeTopicPartitionsRequest struct {
		Topics        []Named
		MaxPartitions int32
		From          PartitionCursor `null:"zero"`
	}
	Named struct {
		Name string
	}
	PartitionCursor struct {
		Topic     string
		Partition int32
	}
	DescribeTopicPartitionsResponse struct {
		ThrottleMillis int32
		Topics         []TopicPage
		Next           PartitionCursor `null:"zero"`
	}
	TopicPage struct {
		Code       Code
		Name       string
		ID         [16]byte
		Internal   bool
		Partitions []PartitionState
		Operations int32
	}
	PartitionState struct {
		Code                                   Code
		Partition, Leader, LeaderEpoch         int32
		Replicas, ISR, ELR, LastKnown, Offline []int32
	}
)
