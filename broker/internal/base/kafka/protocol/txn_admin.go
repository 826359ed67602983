package protocol

// ListTransactions lists the transactional ids that one broker coordinates.
type (
	ListTransactionsRequest struct {
		States       []string
		Producers    []int64
		MinAgeMillis int64  `v:"1+" absent:"-1"` // exclusive; negative: any
		Pattern      string `v:"2+" null:"zero"`
	}
	ListTransactionsResponse struct {
		ThrottleMillis int32
		Code           Code
		UnknownStates  []string
		Transactions   []ListedTransaction
	}
	ListedTransaction struct {
		ID         string
		ProducerID int64
		State      string
	}
)

// DescribeTransactions describes transactional ids.
type (
	DescribeTransactionsRequest struct {
		IDs []string
	}
	DescribeTransactionsResponse struct {
		ThrottleMillis int32
		Transactions   []TransactionDescription
	}
	TransactionDescription struct {
		Code          Code
		ID            string
		State         string
		TimeoutMillis int32
		StartTime     int64
		ProducerID    int64
		ProducerEpoch int16
		Topics        []Topic[int32]
	}
)

// DescribeProducers lists the producers that partitions know.
type (
	DescribeProducersRequest struct {
		Topics []Topic[int32]
	}
	DescribeProducersResponse struct {
		ThrottleMillis int32
		Topics         []Topic[PartitionProducers]
	}
	PartitionProducers struct {
		Partition int32
		Code      Code
		Message   string `null:"zero"`
		Producers []ProducerState
	}
	ProducerState struct {
		ID               int64
		Epoch            int32
		LastSequence     int32
		LastTime         int64
		CoordinatorEpoch int32
		TxnStart         int64
	}
)

// WriteTxnMarkers is how an operator aborts a transaction.
type (
	WriteTxnMarkersRequest struct {
		Markers []TxnMarker
	}
	TxnMarker struct {
		ProducerID       int64
		ProducerEpoch    int16
		Commit           bool
		Topics           []Topic[int32]
		CoordinatorEpoch int32
	}
	WriteTxnMarkersResponse struct {
		Markers []TxnMarkerResult
	}
	TxnMarkerResult struct {
		ProducerID int64
		Topics     []Topic[PartitionCode]
	}
)
