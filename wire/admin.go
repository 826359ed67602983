package wire

// DescribeClusterRequest asks any broker for the state of the whole cluster.
//
//wire:api 43 versions=0-2 memory=1
type DescribeClusterRequest struct{}

// DescribeClusterResponse describes the cluster. Its partition counts include
// internal topics.
//
//wire:since 1 TopicDefaults NodeThrottles
//wire:since 2 KafkaListeners
type DescribeClusterResponse struct {
	Cluster         UUID
	Controller      NodeID // NoNode: there is no quorum, and the rest may be out of date
	Level, MaxLevel int16  // the cluster's feature level, and the highest that the responding broker supports
	Throttle        int64  // bytes per second that each broker copies for moves; 0: no limit

	Partitions      int32
	Offline         int32 // without a working leader
	UnderReplicated int32 // with a replica outside the ISR
	UnderMinISR     int32 // unable to commit records
	Moving          int32

	Nodes    []NodeDescription // ascending by id
	Trash    []TrashedTopic
	Warnings []string

	// Since version 1.
	TopicDefaults []Setting
	NodeThrottles []NodeThrottle // of the brokers that differ from Throttle

	// Since version 2.
	KafkaListeners []NodeListener // ascending by node and name
}

// A NodeListener is the address that one listener of a broker advertises.
type NodeListener struct {
	Node       NodeID
	Name, Addr string
}

// A NodeThrottle has the bytes per second that one broker copies for moves; 0: no limit.
type NodeThrottle struct {
	Node     NodeID
	Moves    int64 // from other brokers
	DirMoves int64 // between its directories
}

// WitnessPool is the pool of the brokers that vote and hold no replicas. No topic can name it.
const WitnessPool = "@witness"

// A NodeDescription describes one broker.
type NodeDescription struct {
	ID                NodeID
	Addr, Rack, Pool  string
	Up                bool   // registered, not fenced, and responding
	Reason            string // why it is not up
	Voter             bool
	Draining, Leaving bool
	Replicas, Leaders int32
	Dirs              []DirDescription
}

// A DirDescription describes one data directory. Sizes are -1 if unknown.
type DirDescription struct {
	ID       UUID
	Path     string
	Failed   bool
	Replicas int32
	Bytes    int64 // of its logs
	Free     int64 // available for more
}

// A TrashedTopic is a deleted topic that can still be undeleted.
type TrashedTopic struct {
	Name    string
	ID      TopicID
	PurgeAt int64 // milliseconds since the Unix epoch
}

// A PartitionFilter selects partitions by their state.
type PartitionFilter uint8

// The filters.
const (
	AnyPartition       PartitionFilter = 0
	UnhealthyPartition PartitionFilter = 1 // leaderless, under-replicated or unable to commit
	MovingPartition    PartitionFilter = 2
)

// ListPartitionsRequest asks for one page of partitions, in order of their ids.
//
//wire:api 44 versions=0-1 memory=2
type ListPartitionsRequest struct {
	Topic  string // empty: all topics, including internal ones
	Filter PartitionFilter
	From   PartitionID // the previous response's Next; zero at first
}

// ListPartitionsResponse is one page of partitions.
//
//wire:since 1 Partitions[].LeaderRack Partitions[].MinRacks Partitions[].TooFewRacks
type ListPartitionsResponse struct {
	Partitions []PartitionStatus
	Next       PartitionID // zero after the last page
}

// A PartitionStatus is the replication state of one partition.
type PartitionStatus struct {
	ID                  PartitionID
	Topic, Pool         string
	Leader              NodeID
	Epoch               Epoch
	MinISR              int16
	Replicas            []ReplicaStatus // the preferred leader first
	ISR, ELR, LastKnown []NodeID
	Target, Adding      []NodeID // of a move between brokers

	// Records from LossOffset (-1: unknown) on may have been lost in the election
	// that began leader epoch LossEpoch (0: there was none).
	LossEpoch  Epoch
	LossOffset Offset

	// Since version 1.
	LeaderRack  string // the topic's leader.rack, or ""
	MinRacks    int16  // racks that the ISR must span to commit
	TooFewRacks bool   // it spans fewer
}

// A ReplicaStatus describes one replica. Figures are -1 if unknown.
type ReplicaStatus struct {
	Node          NodeID
	Dir           UUID
	End           Offset
	HighWatermark Offset
	Bytes         int64
	NextDir       UUID  // the directory it is moving to; zero if none
	Copied        int64 // bytes already there
}

// A TopicAction says what an AlterTopicRequest does.
type TopicAction uint8

// The actions on a topic, and the fields they read.
const (
	TopicConfigure     TopicAction = 0 // Set, Unset, Replication
	TopicAddPartitions TopicAction = 1 // Partitions, Placement
	TopicUndelete      TopicAction = 2
	TopicPurge         TopicAction = 3
	TopicSetDefaults   TopicAction = 4 // Set, Unset: the cluster's defaults, whatever Name is
)

// AlterTopicRequest changes a topic.
//
//wire:api 45 versions=0-1
//wire:since 1 Placement
//wire:custom Placement [][]i32
type AlterTopicRequest struct {
	Request      UUID // a repeat with the same id is answered as the first
	Action       TopicAction
	ValidateOnly bool
	Name         string
	Set          []Setting
	Unset        []string
	Replication  int16      // 0: unchanged
	Partitions   int32      // the new total
	Placement    [][]NodeID // since version 1: the replicas of each new partition; empty: automatic
}

// AlterTopicResponse says that the change is committed.
type AlterTopicResponse struct{}

// A ClusterAction says what an AlterClusterRequest does.
type ClusterAction uint8

// The actions on a cluster, and the fields they read.
const (
	ClusterUpgrade        ClusterAction = 0 // Value: the feature level, 0 for the highest
	ClusterSetThrottle    ClusterAction = 1 // Value: bytes per second, 0 for no limit
	ClusterSetVoters      ClusterAction = 2 // Nodes
	ClusterDrain          ClusterAction = 3 // Node
	ClusterUndrain        ClusterAction = 4 // Node
	ClusterDecommission   ClusterAction = 5 // Node
	ClusterTransferLeader ClusterAction = 6 // Partition, Node
	ClusterElectUnclean   ClusterAction = 7 // Partition
	ClusterMove           ClusterAction = 8 // Moves
	ClusterThrottleNode   ClusterAction = 9 // Node, Value: bytes per second, 0 for the cluster's
)

// AlterClusterRequest changes brokers, leaders or the placement of replicas.
//
//wire:api 46 memory=8
type AlterClusterRequest struct {
	Request      UUID // a repeat with the same id is answered as the first
	Action       ClusterAction
	ValidateOnly bool
	Value        int64
	Node         NodeID
	Nodes        []NodeID
	Partition    PartitionID
	Moves        []PartitionMove
}

// AlterClusterResponse says that the change is committed. Moves that it started
// continue in the background.
type AlterClusterResponse struct{}

// A PartitionMove gives a partition new replicas, or moves one replica to another
// directory of its broker. With neither, it cancels the partition's moves.
type PartitionMove struct {
	ID       PartitionID
	Replicas []NodeID // the preferred leader first
	Dir      UUID
}
