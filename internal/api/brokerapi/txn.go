package brokerapi

import "github.com/teralog/teralog/wire"

// A FlushTxnRequest asks a leader to have all in-sync replicas flush the transactional records
// that they have acknowledged. A coordinator sends it before it decides on a commit.
//
//wire:api 90 memory=4
type FlushTxnRequest struct {
	Producer   wire.ProducerID
	Partitions []LedPartition
}

// A LedPartition is a partition in one leader epoch.
type LedPartition struct {
	ID    wire.PartitionID
	Epoch wire.Epoch
}

// A FlushTxnResponse lists the partitions that are flushed.
type FlushTxnResponse struct{ Done []LedPartition }
