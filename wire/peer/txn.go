package peer

import "github.com/teralog/teralog/wire"

// JoinTxnRequest is sent by a partition's leader to a transaction coordinator
// before the transaction's first write to that partition. A shard of @delays joins for each request.
//
//wire:api 36 versions=0-3 memory=2
//wire:since 1 Target
//wire:since 2 DefersFlush LeaderEpoch
//wire:since 3 CanFlushEach
type JoinTxnRequest struct {
	Producer  wire.TxnProducer
	Partition wire.PartitionID
	// VerifyOnly is for Kafka producers, which add their partitions themselves.
	VerifyOnly bool
	// Target is the topic whose delayed records a shard of @delays is about to change; 0: unknown.
	Target wire.TopicID
	// DefersFlush says that in LeaderEpoch the transaction's writes are acknowledged before they are flushed.
	DefersFlush bool
	LeaderEpoch wire.Epoch
	// CanFlushEach says that the leader obeys JoinTxnResponse.FlushEach.
	CanFlushEach bool
}

// JoinTxnResponse promises the partition a marker with this number.
//
//wire:since 3 FlushEach
type JoinTxnResponse struct {
	Number int64
	// FlushEach overrules DefersFlush: each write must be flushed before it is acknowledged.
	FlushEach bool
}

// WriteMarkersRequest is sent by a coordinator to the leader of the partitions.
//
//wire:api 37 memory=4
type WriteMarkersRequest struct {
	Marker     wire.Marker
	Partitions []wire.PartitionID
}

func (m *WriteMarkersRequest) check(r *wire.Reader) {
	if k := m.Marker; k.Producer < 1 || k.Epoch < 0 || k.Number < 1 {
		r.Failf("marker %+v", k)
	}
}

// WriteMarkersResponse lists the partitions that have replicated the marker.
type WriteMarkersResponse struct{ Done []wire.PartitionID }

// ResolveTxnRequest is a leader's question about a transaction that has been
// open in its partition for a while.
//
//wire:api 38 memory=1
type ResolveTxnRequest struct {
	Producer  wire.ProducerID
	Epoch     int16
	Previous  int64 // number of the producer's last marker in the partition
	Partition wire.PartitionID
	AfterLoss bool // the partition may have lost records since the transaction began
}

// ResolveTxnResponse is TxnOpen if a marker is still to come, TxnCommitted or
// TxnAborted if the partition has lost it, and TxnEmpty if the outcome is unknown.
type ResolveTxnResponse struct {
	State wire.TxnState
	// These are for the marker, and 0 unless the transaction's number is known.
	Number           int64
	CoordinatorEpoch wire.Epoch
}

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
