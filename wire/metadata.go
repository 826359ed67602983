package wire

// MetadataRequest asks where partitions are.
//
//wire:api 2 versions=0-1
type MetadataRequest struct {
	All    bool // every topic; Topics is then ignored
	Topics []string
}

// MetadataResponse lists brokers, and the topics asked for in the order asked,
// or all by name.
//
//wire:since 1 Topics[].Replicas Topics[].Growths Index
//wire:default Index -1
type MetadataResponse struct {
	Nodes      []NodeAddr
	Controller NodeID
	Topics     []TopicMeta
	Index      Offset // of the newest metadata entry reflected; -1 in version 0
}

func (m *MetadataResponse) check(r *Reader) {
	for i := range m.Topics {
		checkReplicaSets(r, m.Topics[i].Replicas, len(m.Topics[i].Partitions))
	}
}

// A NodeAddr is a broker and the address clients reach it at.
type NodeAddr struct {
	ID   NodeID
	Addr string // host:port
}

// A TopicMeta is one topic. Unless Code is CodeOK only Name is set.
type TopicMeta struct {
	Code       Code
	Name       string
	ID         TopicID
	Partitions []PartitionMeta // ascending by number
	Replicas   []ReplicaSet    // parallel to Partitions; empty in version 0
	Growths    []Growth        // oldest first; empty in version 0
}

// A PartitionMeta says who leads one partition.
type PartitionMeta struct {
	Partition int32
	Code      Code // CodeOK, or why it cannot be served now
	Leader    NodeID
	Epoch     Epoch
}
