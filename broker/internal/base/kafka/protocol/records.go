package protocol

// A Topic groups per-partition entries under a topic's name.
type Topic[P any] struct {
	Name       string
	Partitions []P
}

// A PartitionCode is the outcome for one partition.
type PartitionCode struct {
	Partition int32
	Code      Code
}

// A Leader tells a client where a partition has gone.
type Leader struct {
	Node, Epoch int32
}

// Produce appends one batch to each partition.
type (
	ProduceRequest struct {
		TransactionalID string `v:"3+" null:"zero"`
		Acks            int16
		TimeoutMillis   int32
		Topics          []Topic[ProducePartition]
	}
	ProducePartition struct {
		Partition int32
		Records   []byte
	}
	ProduceResponse struct {
		Topics         []Topic[ProduceResult]
		ThrottleMillis int32    `v:"1+"`
		Endpoints      []Broker `v:"10+" tag:"0"`
	}
	ProduceResult struct {
		Partition    int32
		Code         Code
		BaseOffset   int64
		AppendTime   int64         `v:"2+"`
		LogStart     int64         `v:"5+"`
		RecordErrors []RecordError `v:"8+"`
		Message      string        `v:"8+" null:"zero"`
		Leader       Leader        `v:"10+" tag:"0"`
	}
	RecordError struct {
		Index   int32
		Message string `null:"zero"`
	}
)

// Fetch reads batches.
type (
	FetchRequest struct {
		Replica       int32 `v:"0-14" absent:"-1"`
		MaxWaitMillis int32
		MinBytes      int32
		MaxBytes      int32
		ReadCommitted bool
		SessionID     int32 `v:"7+"`
		SessionEpoch  int32 `v:"7+" absent:"-1"`
		Topics        []FetchTopic[FetchPartition]
		Forgotten     []FetchTopic[int32] `v:"7+"`
		Rack          string              `v:"11+"`
	}
	FetchTopic[P any] struct {
		Name       string   `v:"0-12"`
		ID         [16]byte `v:"13+"`
		Partitions []P
	}
	FetchPartition struct {
		Partition        int32
		LeaderEpoch      int32 `v:"9+" absent:"-1"`
		Offset           int64
		LastFetchedEpoch int32 `v:"12+" absent:"-1"`
		LogStart         int64 `v:"5+"`
		MaxBytes         int32
	}
	FetchResponse struct {
		ThrottleMillis int32
		Code           Code  `v:"7+"`
		SessionID      int32 `v:"7+"`
		Topics         []FetchTopic[FetchResult]
		Endpoints      []Broker `v:"16+" tag:"0"`
	}
	FetchResult struct {
		Partition        int32
		Code             Code
		HighWatermark    int64
		LastStable       int64
		LogStart         int64 `v:"5+"`
		Aborted          []AbortedTxn
		PreferredReplica int32 `v:"11+"`
		Records          Spliced
		Leader           Leader `v:"12+" tag:"1"`
	}
	AbortedTxn struct {
		ProducerID  int64
		FirstOffset int64
	}
)

// A ReceivedFetch is a FetchResponse as a client decodes it, with its records.
type (
	ReceivedFetch struct {
		ThrottleMillis int32
		Code           Code  `v:"7+"`
		SessionID      int32 `v:"7+"`
		Topics         []FetchTopic[ReceivedRecords]
	}
	ReceivedRecords struct {
		Partition        int32
		Code             Code
		HighWatermark    int64
		LastStable       int64
		LogStart         int64 `v:"5+"`
		Aborted          []AbortedTxn
		PreferredReplica int32 `v:"11+"`
		Records          []byte
	}
)

// ListOffsets finds offsets by time. Time -1 asks for the end, -2 for the start.
type (
	ListOffsetsRequest struct {
		Replica       int32
		ReadCommitted bool `v:"2+"`
		Topics        []Topic[OffsetQuery]
		TimeoutMillis int32 `v:"10+"`
	}
	OffsetQuery struct {
		Partition   int32
		LeaderEpoch int32 `v:"4+" absent:"-1"`
		Time        int64
		MaxOffsets  int32 `v:"0-0"`
	}
	ListOffsetsResponse struct {
		ThrottleMillis int32 `v:"2+"`
		Topics         []Topic[OffsetResult]
	}
	OffsetResult struct {
		Partition   int32
		Code        Code
		Offsets     []int64 `v:"0-0"`
		Time        int64   `v:"1+"`
		Offset      int64   `v:"1+"`
		LeaderEpoch int32   `v:"4+"`
	}
)

// OffsetForLeaderEpoch finds where an epoch ends, so that a consumer can detect
// truncation.
type (
	OffsetForLeaderEpochRequest struct {
		Replica int32 `v:"3+"`
		Topics  []Topic[EpochQuery]
	}
	EpochQuery struct {
		Partition   int32
		LeaderEpoch int32
		Epoch       int32
	}
	OffsetForLeaderEpochResponse struct {
		ThrottleMillis int32
		Topics         []Topic[EpochResult]
	}
	EpochResult struct {
		Code      Code
		Partition int32
		Epoch     int32
		End       int64
	}
)

// DeleteRecords moves log starts. Offset -1 means the high watermark.
type (
	DeleteRecordsRequest struct {
		Topics        []Topic[PartitionOffset]
		TimeoutMillis int32
	}
	PartitionOffset struct {
		Partition int32
		Offset    int64
	}
	DeleteRecordsResponse struct {
		ThrottleMillis int32
		Topics         []Topic[DeleteRecordsResult]
	}
	DeleteRecordsResult struct {
		Partition int32
		LogStart  int64
		Code      Code
	}
)
