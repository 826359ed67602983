package wire

// A GroupOffset is a group's position in one partition. For a share group, Metadata
// describes the unfinished records from there on, and may exceed MaxCommitMetadata.
//
//wire:long Metadata
type GroupOffset struct {
	ID       PartitionID
	Offset   Offset // the next one to consume
	Epoch    Epoch  // leader epoch of the record before Offset, or NoEpoch
	Metadata string
}

// A CommitOrder places a commit among the others of its sender, so that a delayed
// one cannot overwrite a later one. The zero value is in no order.
type CommitOrder struct {
	Sender   uint64 // random
	Sequence uint64 // rises with each commit, and stays in a retry
}

// Before reports whether the same sender made o earlier than other.
func (o CommitOrder) Before(other CommitOrder) bool {
	return o.Sender == other.Sender && o.Sequence < other.Sequence
}

// OffsetCommitRequest stores all of its offsets or none. Without a member id the
// group must be empty.
//
//wire:api 23 memory=8
type OffsetCommitRequest struct {
	GroupMember
	Offsets []GroupOffset
	Order   CommitOrder
}

// OffsetCommitResponse is empty. It is sent once the offsets are replicated.
type OffsetCommitResponse struct{}

// OffsetFetchRequest asks for committed offsets.
//
//wire:api 24 memory=4
type OffsetFetchRequest struct {
	Group      string
	Partitions []PartitionID // empty: all that have an offset
	Stable     bool          // report UNSTABLE_OFFSET where a transaction has one pending
}

// OffsetFetchResponse has one result per partition, in the order of the request.
type OffsetFetchResponse struct {
	Offsets []FetchedOffset
}

// A FetchedOffset is a committed offset, which is -1 if there is none.
type FetchedOffset struct {
	GroupOffset
	Code Code
}

// A PartitionLag is a group's backlog in one partition.
type PartitionLag struct {
	Code   Code   // not OK: the other fields are unknown
	Start  Offset // log start
	Stable Offset // last stable offset
	End    Offset // high watermark
	Lag
}

// Lag measures a backlog. It is zero when no readable record is left.
type Lag struct {
	Records int64
	Bytes   int64 // as stored, in whole batches
	Millis  int64 // since the oldest unconsumed record was appended
}

// Add returns the lag of two backlogs together.
func (l Lag) Add(other Lag) Lag {
	return Lag{l.Records + other.Records, l.Bytes + other.Bytes, max(l.Millis, other.Millis)}
}
