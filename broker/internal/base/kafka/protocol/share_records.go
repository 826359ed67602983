package protocol

// ShareFetch acknowledges records of a share group and acquires others. A session epoch
// of 0 opens the member's session on the broker, and -1 closes it.
type (
	ShareFetchRequest struct {
		Group         string `null:"zero"`
		Member        string `null:"zero"`
		SessionEpoch  int32
		MaxWaitMillis int32
		MinBytes      int32
		MaxBytes      int32
		MaxRecords    int32
		BatchSize     int32
		AcquireMode   int8 `v:"2+"`
		Renews        bool `v:"2+"`
		Topics        []ShareTopic[ShareAcknowledgements]
		Forgotten     []PartitionsByID
	}
	ShareTopic[P any] struct {
		ID         [16]byte
		Partitions []P
	}
	ShareAcknowledgements struct {
		Partition int32
		Batches   []AcknowledgementBatch
	}
	AcknowledgementBatch struct {
		First, Last int64
		Types       []int8 // one for all offsets, or one for each
	}
	ShareFetchResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		LockMillis     int32
		Topics         []ShareTopic[ShareFetchResult]
		Endpoints      []Broker
	}
	ShareFetchResult struct {
		Partition  int32
		Code       Code
		Message    string `null:"zero"`
		AckCode    Code
		AckMessage string `null:"zero"`
		Leader     Leader
		Records    Spliced
		Acquired   []AcquiredRecords
	}
	AcquiredRecords struct {
		First, Last int64
		Deliveries  int16
	}
)

// ShareAcknowledge is ShareFetch without the fetch.
type (
	ShareAcknowledgeRequest struct {
		Group        string `null:"zero"`
		Member       string `null:"zero"`
		SessionEpoch int32
		Renews       bool `v:"2+"`
		Topics       []ShareTopic[ShareAcknowledgements]
	}
	ShareAcknowledgeResponse struct {
		ThrottleMillis int32
		Code           Code
		Message        string `null:"zero"`
		LockMillis     int32  `v:"2+"`
		Topics         []ShareTopic[ShareAcknowledgeResult]
		Endpoints      []Broker
	}
	ShareAcknowledgeResult struct {
		Partition int32
		Code      Code
		Message   string `null:"zero"`
		Leader    Leader
	}
)
