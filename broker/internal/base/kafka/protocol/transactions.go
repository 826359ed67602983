package protocol

// InitProducerID issues a producer id and fences older holders of the
// transactional id.
type (
	InitProducerIDRequest struct {
		TransactionalID *string
		TimeoutMillis   int32
		ProducerID      int64 `v:"3+" absent:"-1"`
		ProducerEpoch   int16 `v:"3+" absent:"-1"`
	}
	InitProducerIDResponse struct {
		ThrottleMillis int32
		Code           Code
		ProducerID     int64
		ProducerEpoch  int16
	}
)

// AddPartitionsToTxnRequest enrols partitions before their first write.
type AddPartitionsToTxnRequest struct {
	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Topics          []Topic[int32]
}

// AddOffsetsToTxnRequest enrols a group's offsets.
type AddOffsetsToTxnRequest struct {
	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Group           string
}

// EndTxnRequest commits or aborts.
type EndTxnRequest struct {
	TransactionalID string
	ProducerID      int64
	ProducerEpoch   int16
	Commit          bool
}

// TxnOffsetCommit stores positions that take effect with the transaction.
type (
	TxnOffsetCommitRequest struct {
		TransactionalID string
		Group           string
		ProducerID      int64
		ProducerEpoch   int16
		Generation      int32  `v:"3+" absent:"-1"`
		Member          string `v:"3+"`
		Instance        string `v:"3+" null:"zero"`
		Topics          []OffsetTopic[TxnCommit]
	}
	TxnCommit struct {
		Partition   int32
		Offset      int64
		LeaderEpoch int32 `v:"2+" absent:"-1"`
		Metadata    string
	}
	TxnOffsetCommitResponse struct {
		ThrottleMillis int32
		Topics         []OffsetTopic[PartitionCode]
	}
)

// TxnResponse is the response to AddOffsetsToTxn and EndTxn.
type TxnResponse struct {
	ThrottleMillis int32
	Code           Code
	ProducerID     int64 `v:"5+"` // for the next transaction; only EndTxn has this version
	ProducerEpoch  int16 `v:"5+"`
}

// TxnPartitionsResponse is the response to AddPartitionsToTxn.
type TxnPartitionsResponse struct {
	ThrottleMillis int32
	Topics         []Topic[PartitionCode]
}
