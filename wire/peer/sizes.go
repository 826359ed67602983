package peer

import "github.com/teralog/teralog/wire"

// TopicSizes holds the bytes of one replica, by topic and part. A part is a partition's number,
// or -1-n for the topic's pending records in delay shard n.
type TopicSizes map[wire.TopicID]map[int32]int64

// A SizesRequest asks a broker for the sizes of the parts that it leads, for quotas of stored bytes.
//
//wire:api 80 memory=2
//wire:long Topics Recall
type SizesRequest struct {
	Topics []wire.TopicID
	Recall []wire.TopicID // of these, also for what it last heard from others
}

// A SizesResponse has an entry for each part that the broker knows, even if it is empty.
type SizesResponse struct {
	Led      TopicSizes
	Recalled TopicSizes
}
