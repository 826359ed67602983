package wire

// MaxRecentBatches is the number of batches over which a topic's records per batch are averaged.
const MaxRecentBatches = 256

// A RecentBatchesRequest asks a broker for the newest batches of a topic, in the partitions that it leads.
//
//wire:api 95
type RecentBatchesRequest struct {
	Topic string
}

// A RecentBatchesResponse has at most MaxRecentBatches. It is empty if the broker leads no partition of the topic.
type RecentBatchesResponse struct {
	Batches []RecentBatch
}

// A RecentBatch is a committed batch that has records. Transaction markers have none.
type RecentBatch struct {
	AppendTime int64 // ms since the epoch
	Records    int32
}
