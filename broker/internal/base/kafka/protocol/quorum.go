package protocol

// DescribeQuorum describes the replicas of the metadata log.
type (
	DescribeQuorumRequest struct {
		Topics []Topic[QuorumQuery]
	}
	QuorumQuery struct {
		Partition int32
	}
	DescribeQuorumResponse struct {
		Code    Code
		Message string `v:"2+" null:"zero"`
		Topics  []Topic[Quorum]
		Nodes   []QuorumNode `v:"2+"`
	}
	Quorum struct {
		Partition         int32
		Code              Code
		Message           string `v:"2+" null:"zero"`
		Leader            int32
		LeaderEpoch       int32
		HighWatermark     int64
		Voters, Observers []QuorumReplica
	}
	QuorumReplica struct {
		Node                    int32
		Directory               [16]byte `v:"2+"`
		End                     int64
		LastFetch, LastCaughtUp int64 `v:"1+"`
	}
	QuorumNode struct {
		Node      int32
		Listeners []Listener
	}
	Listener struct {
		Name, Host string
		Port       int16 // unsigned
	}
)

// AddRaftVoter, RemoveRaftVoter and UnregisterBroker change the membership, and share
// the response.
type (
	AddVoterRequest struct {
		ClusterID     string `null:"zero"`
		TimeoutMillis int32
		Node          int32
		Directory     [16]byte
		Listeners     []Listener
	}
	RemoveVoterRequest struct {
		ClusterID string `null:"zero"`
		Node      int32
		Directory [16]byte
	}
	UnregisterBrokerRequest struct {
		Node int32
	}
	MembershipResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
	}
)

// UpdateFeatures changes the versions of features.
type (
	UpdateFeaturesRequest struct {
		TimeoutMillis int32
		Updates       []FeatureUpdate
		ValidateOnly  bool `v:"1+"`
	}
	FeatureUpdate struct {
		Name    string
		Version int16
		Type    int8 // whether it may be a downgrade
	}
	UpdateFeaturesResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string        `null:"zero"`
		Results        []NamedResult `v:"0-1"`
	}
)
