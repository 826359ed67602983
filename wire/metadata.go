package wire

// MetadataRequest asks where partitions are.
//
//wire:api 2 versions=0-3
//wire:since 2 NamesOnly Known
//wire:since 3 NoReplicas Containing
type MetadataRequest struct {
	All    bool // every topic; Topics is then ignored
	Topics []string
	// NamesOnly leaves out everything of a topic but its code, name and id.
	NamesOnly bool
	// Known has, for each of Topics, the Digest that the client holds, or 0. A topic that still has it
	// is listed as with NamesOnly. With All and NamesOnly, it has the Digest of the last response instead.
	Known []uint64
	// NoReplicas leaves out the Replicas of topics.
	NoReplicas bool
	// Containing limits All to the topics whose names contain it.
	Containing string
}

// MetadataResponse lists brokers, and the topics asked for in the order asked,
// or all by name.
//
//wire:since 1 Topics[].Replicas Topics[].Growths Index
//wire:since 2 Topics[].Digest Digest
//wire:default Index -1
type MetadataResponse struct {
	Nodes      []NodeAddr
	Controller NodeID
	Topics     []TopicMeta
	Index      Offset // of the newest metadata entry reflected; -1 in version 0
	// Digest identifies a listing with All and NamesOnly. If the client knows it, Topics is empty. 0: there is none.
	Digest uint64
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
	Digest     uint64          // of ID, Partitions and Growths; 0 with NamesOnly, and before version 2
}

// A PartitionMeta says who leads one partition.
type PartitionMeta struct {
	Partition int32
	Code      Code // CodeOK, or why it cannot be served now
	Leader    NodeID
	Epoch     Epoch
}
