package wire

// An OffsetKind is a question about a partition's offsets.
type OffsetKind uint8

// The questions. The two by time ask for the first offset at or after a time,
// by event time or by append time.
const (
	Earliest     OffsetKind = 0 // first offset retained
	Latest       OffsetKind = 1 // bound of what consumers see
	Greatest     OffsetKind = 2 // first record with the greatest event time
	AtEventTime  OffsetKind = 3
	AtAppendTime OffsetKind = 4
	// IntactEnd asks below which offset the log is still as it was in an earlier
	// leader epoch, which is given as the time.
	IntactEnd OffsetKind = 5
	// PastFork asks for the offset after the last Fork that lies between an offset, which is given
	// as the time, and the next record. The result's time is the leader epoch of that Fork.
	PastFork OffsetKind = 6
)

// ListOffsetsRequest asks for offsets, any number of partitions at once.
//
//wire:api 5 versions=0-1 memory=4
//wire:since 1 ReadCommitted
//wire:since 0 Queries
type ListOffsetsRequest struct {
	Queries []OffsetQuery

	// ReadCommitted, from version 1, bounds every answer by the last stable offset.
	ReadCommitted bool
}

// An OffsetQuery is one question about one partition.
type OffsetQuery struct {
	Topic     TopicID
	Partition int32
	Epoch     Epoch // current leader epoch as the client knows it; NoEpoch: do not check
	Kind      OffsetKind
	Time      int64 // ms since the epoch; for the two kinds by time
}

func (q *OffsetQuery) check(r *Reader) {
	if q.Kind > PastFork {
		r.Failf("offset kind %d", q.Kind)
	}
}

// ListOffsetsResponse has one result per query, in the order of the request.
type ListOffsetsResponse struct {
	Results []OffsetResult
}

// An OffsetResult answers one query. With CORRUPT, Offset and Time are the start
// and the exclusive end of the offsets in the way, or -1.
type OffsetResult struct {
	Code   Code
	Offset Offset // -1: none yet
	Time   int64  // of the record found, where one was
	Epoch  Epoch  // the leader's
}
