package peer

import "github.com/teralog/teralog/wire"

// A LoadSharesRequest makes a broker the only writer of a share group's state in some partitions.
// Their leader sends it to the group's coordinator.
//
//wire:api 76 memory=4
type LoadSharesRequest struct {
	Group      string
	Token      uint64 // random, and not 0
	Partitions []ShareOfLeader
}

// A ShareOfLeader is a partition with the leader epoch in which the sender reads it.
type ShareOfLeader struct {
	ID    wire.PartitionID
	Epoch wire.Epoch
}

// A SaveSharesRequest stores states. With a Producer they are all part of its transaction, or none is.
//
//wire:api 77 versions=0-1 memory=4
type SaveSharesRequest struct {
	Group    string
	Producer wire.TxnProducer
	States   []ShareState
}

// A ShareState is a committed offset with its metadata.
//
//wire:long Metadata
type ShareState struct {
	ID       wire.PartitionID
	Token    uint64 // of the load
	Sequence uint64 // rises with each change; a repeated one only checks the token
	Offset   wire.Offset
	Metadata string
}

// A LoadSharesResponse has one result per partition, in the order of the request.
type LoadSharesResponse struct {
	Results []ShareResult
	// Leaders is the most brokers that one member may be fetching from; 0: unknown.
	Leaders int32
}

// A SaveSharesResponse has one result per state, in the order of the request. In a transaction it has none.
//
//wire:since 1 Results[].Leaving
type SaveSharesResponse struct {
	Results []ShareResult
	// Leaders is the most brokers that one member may be fetching from; 0: unknown.
	Leaders int32
	// Backlog says that the members are working off records that have had to wait.
	Backlog bool
}

// A ShareResult is the outcome for one partition. CONFLICT says that the token is no longer valid.
//
//wire:long Metadata
type ShareResult struct {
	Code     wire.Code
	Offset   wire.Offset // of a load; negative: none
	Metadata string
	Pending  wire.ProducerID // with UNSTABLE_OFFSET: whose transaction must end first
	// Leaving has, for a save, the hashes of the members with locks in the state that are to get no new records of its partition.
	Leaving []uint64
}

// A ResumeSharesRequest asks a leader to write the dead letters that a predecessor has left.
//
//wire:api 78 memory=4
//wire:long Partitions
type ResumeSharesRequest struct {
	Group      string
	Partitions []wire.PartitionID
}

// A ResumeSharesResponse is empty.
type ResumeSharesResponse struct{}
