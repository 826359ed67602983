package protocol

// CreateTopics creates topics. Counts of -1 mean the default.
type (
	CreateTopicsRequest struct {
		Topics        []NewTopic
		TimeoutMillis int32
		ValidateOnly  bool
	}
	NewTopic struct {
		Name        string
		Partitions  int32
		Replicas    int16
		Assignments []ReplicaAssignment
		Configs     []Config
	}
	ReplicaAssignment struct {
		Partition int32
		Brokers   []int32
	}
	Config struct {
		Name  string
		Value *string
	}
	CreateTopicsResponse struct {
		ThrottleMillis int32
		Topics         []CreatedTopic
	}
	CreatedTopic struct {
		Name       string
		ID         [16]byte `v:"7+"`
		Code       Code
		Message    string          `null:"zero"`
		Partitions int32           `v:"5+"`
		Replicas   int16           `v:"5+"`
		Configs    []CreatedConfig `v:"5+"`
		ConfigCode Code            `v:"5+" tag:"0"` // why the three fields above are withheld
	}
	CreatedConfig struct {
		Name      string
		Value     string
		ReadOnly  bool
		Source    int8
		Sensitive bool
	}
)

// DeleteTopics deletes topics by name or id.
type (
	DeleteTopicsRequest struct {
		Topics        []TopicRef `v:"6+"`
		Names         []string   `v:"0-5"`
		TimeoutMillis int32
	}
	TopicRef struct {
		Name string `null:"zero"`
		ID   [16]byte
	}
	DeleteTopicsResponse struct {
		ThrottleMillis int32
		Topics         []DeletedTopic
	}
	DeletedTopic struct {
		Name    string
		ID      [16]byte `v:"6+"`
		Code    Code
		Message string `v:"5+" null:"zero"`
	}
)

// CreatePartitions raises partition counts.
type (
	CreatePartitionsRequest struct {
		Topics        []TopicGrowth
		TimeoutMillis int32
		ValidateOnly  bool
	}
	TopicGrowth struct {
		Name        string
		Total       int32
		Assignments []BrokerList `null:"zero"`
	}
	BrokerList struct {
		Brokers []int32
	}
	CreatePartitionsResponse struct {
		ThrottleMillis int32
		Topics         []NamedResult
	}
	NamedResult struct {
		Name    string
		Code    Code
		Message string `null:"zero"`
	}
)

// DescribeConfigs reads settings. No keys means all.
type (
	DescribeConfigsRequest struct {
		Resources     []ConfigQuery
		Synonyms      bool
		Documentation bool `v:"3+"`
	}
	ConfigQuery struct {
		Type int8
		Name string
		Keys []string `null:"zero"`
	}
	DescribeConfigsResponse struct {
		ThrottleMillis int32
		Results        []ResourceConfigs
	}
	ResourceConfigs struct {
		Code    Code
		Message string `null:"zero"`
		Type    int8
		Name    string
		Configs []ConfigEntry
	}
	ConfigEntry struct {
		Name          string
		Value         string
		ReadOnly      bool
		Source        int8
		Sensitive     bool
		Synonyms      []ConfigSynonym
		Type          int8   `v:"3+"`
		Documentation string `v:"3+" null:"zero"`
	}
	ConfigSynonym struct {
		Name   string
		Value  string
		Source int8
	}
)

// AlterConfigs replaces all settings of a resource, and IncrementalAlterConfigs
// changes some. They share the response.
type (
	AlterConfigsRequest[C Config | ConfigChange] struct {
		Resources    []ConfigResource[C]
		ValidateOnly bool
	}
	ConfigResource[C any] struct {
		Type    int8
		Name    string
		Configs []C
	}
	ConfigChange struct {
		Name      string
		Operation int8
		Value     *string
	}
	AlterConfigsResponse struct {
		ThrottleMillis int32
		Results        []ResourceResult
	}
	ResourceResult struct {
		Code    Code
		Message string `null:"zero"`
		Type    int8
		Name    string
	}
)

// ListConfigResources lists what has settings. Version 0 asks for client metrics, and
// otherwise no types means all.
type (
	ListConfigResourcesRequest struct {
		Types []int8 `v:"1+"`
	}
	ListConfigResourcesResponse struct {
		ThrottleMillis int32
		Code           Code
		Resources      []ListedResource
	}
	ListedResource struct {
		Name string
		Type int8 `v:"1+"`
	}
)
