package peer

import "github.com/teralog/teralog/wire"

// A BacklogSize is what a group has not committed in one partition.
type BacklogSize struct {
	Known    bool
	Bytes    int64
	Unstable int64 // of them, those from the first open transaction on
}

// A BacklogRequest tells a group's coordinator of the backlog in the partitions that Node leads.
//
//wire:api 79 memory=8
type BacklogRequest struct {
	Group string
	Topic wire.TopicID
	Node  wire.NodeID
	Sizes map[int32]BacklogSize
	// Confirm asks for offsets on which a deletion may rest. They must be replicated, current,
	// and reflect the metadata of this version. 0: any will do.
	Confirm wire.Offset
	// LowSpace says that a disk with one of Node's replicas of the topic is nearly full.
	LowSpace bool
}

// A BacklogResponse describes a group in all partitions of a topic.
type BacklogResponse struct {
	Offsets   []wire.Offset // the first that the group may still need
	Sizes     []BacklogSize
	Confirmed bool
	Exists    bool
	Reads     bool // it has an offset in the topic, or subscribes to it
	// Windows is parallel to Offsets for a share group, and set where the sender has a replica.
	Windows []BacklogWindow
	// LowSpace lists the brokers that have lately reported it.
	LowSpace []wire.NodeID
}

// A BacklogWindow says that only so many records between a share group's offset and Next are unfinished.
type BacklogWindow struct {
	Next       wire.Offset
	Unfinished int64
}

// A SlowestReadersRequest asks a shard of the group coordinator whether its groups need records that have expired.
//
//wire:api 98 memory=2
type SlowestReadersRequest struct {
	Shard      int32
	Version    wire.Offset // of the metadata that the response must reflect
	Partitions []ExpiredRecords
}

// ExpiredRecords are those of a partition below an offset.
type ExpiredRecords struct {
	ID    wire.PartitionID
	Below wire.Offset
}

// A SlowestReadersResponse is parallel to the request's partitions.
type SlowestReadersResponse struct {
	Readers []SlowestReader
}

// A SlowestReader is the group with the lowest position in a partition.
type SlowestReader struct {
	Group  string
	Offset wire.Offset // the first that it may need; the highest possible one if there is no group
}

// A GiveWayRequest tells a leader that a replica keeps expired records for groups on a disk that has reached disk-warn.
//
//wire:api 99 memory=2
type GiveWayRequest struct {
	Partitions []wire.PartitionID
}

// A GiveWayResponse is empty.
type GiveWayResponse struct{}

// PartitionLagRequest asks a leader how much lies at and after each offset; -1
// stands for the log start.
//
//wire:api 28 memory=8
type PartitionLagRequest struct {
	Offsets []wire.GroupOffset
}

// PartitionLagResponse has one result per offset, in the order of the request.
type PartitionLagResponse struct {
	Partitions []wire.PartitionLag
}
