package wire

// JoinTxnRequest is sent by a partition's leader to a transaction coordinator
// before the transaction's first write to that partition.
//
//wire:api 36 versions=0-3 memory=2
//wire:since 1 Target
//wire:since 2 DefersFlush LeaderEpoch
//wire:since 3 CanFlushEach
type JoinTxnRequest struct {
	Producer  TxnProducer
	Partition PartitionID
	// VerifyOnly is for Kafka producers, which add their partitions themselves.
	VerifyOnly bool
	// Target is the topic whose delayed records a shard of @delays is about to change; 0: unknown.
	Target TopicID
	// DefersFlush says that in LeaderEpoch the transaction's writes are acknowledged before they are flushed.
	DefersFlush bool
	LeaderEpoch Epoch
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
	Marker     Marker
	Partitions []PartitionID
}

func (m *WriteMarkersRequest) check(r *Reader) {
	if k := m.Marker; k.Producer < 1 || k.Epoch < 0 || k.Number < 1 {
		r.Failf("marker %+v", k)
	}
}

// WriteMarkersResponse lists the partitions that have replicated the marker.
type WriteMarkersResponse struct{ Done []PartitionID }

// ResolveTxnRequest is a leader's question about a transaction that has been
// open in its partition for a while.
//
//wire:api 38 memory=1
type ResolveTxnRequest struct {
	Producer  ProducerID
	Epoch     int16
	Previous  int64 // number of the producer's last marker in the partition
	Partition PartitionID
	AfterLoss bool // the partition may have lost records since the transaction began
}

// ResolveTxnResponse is TxnOpen if a marker is still to come, TxnCommitted or
// TxnAborted if the partition has lost it, and TxnEmpty if the outcome is unknown.
type ResolveTxnResponse struct {
	State TxnState
	// These are for the marker, and 0 unless the transaction's number is known.
	Number           int64
	CoordinatorEpoch Epoch
}
