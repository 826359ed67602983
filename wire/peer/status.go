package peer

import "github.com/teralog/teralog/wire"

// DescribeReplicasRequest asks another broker for the state of its replicas.
//
//wire:api 17 versions=0-1 memory=4
//wire:since 1 BeforeGrowth
type DescribeReplicasRequest struct {
	Index        wire.Offset // the broker first applies the metadata up to this entry
	Partitions   []wire.PartitionID
	BeforeGrowth bool // End leaves out the records since partitions were last added to the topic
}

// DescribeReplicasResponse has one description per partition, in request order.
// Its code is OK on the leader and NOT_LEADER on a follower. Unknown figures are -1.
type DescribeReplicasResponse struct {
	Replicas []wire.PartitionDescription
}

// NodeStatusRequest asks a peer about some of its replicas or, if it names none,
// about itself.
//
//wire:api 47 memory=4
type NodeStatusRequest struct {
	Partitions []wire.PartitionID
}

// NodeStatusResponse has what only that broker knows.
type NodeStatusResponse struct {
	Replicas []wire.ReplicaStatus // parallel to the request's partitions
	Dirs     []wire.DirDescription
	Offline  int32 // partitions that it leads but cannot serve
	Warnings []string
}
