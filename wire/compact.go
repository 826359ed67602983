package wire

// CompactRequest asks a partition's leader to compact it now. The client repeats
// it with the response's Target until the response is Done. On the peer listener
// the leader passes it on to its followers.
//
//wire:api 48 memory=1
type CompactRequest struct {
	ID     PartitionID
	Target Offset // -1 at first: as far as the topic's settings allow
}

// CompactResponse reports the progress of a CompactRequest.
type CompactResponse struct {
	Target Offset // the records below it are being compacted
	End    Offset // the high watermark
	Bytes  int64  // the size of the leader's log now
	Done   bool   // all in-sync replicas have reached Target
}
