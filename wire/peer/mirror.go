package peer

import "github.com/teralog/teralog/wire"

// A FinalPartitionsRequest asks a broker which partitions of a sealed topic it leads and will not extend.
// A failback sends it.
//
//wire:api 81 memory=2
type FinalPartitionsRequest struct{ Topic wire.TopicID }

// A FinalPartitionsResponse has the leader epochs of those partitions, by number.
type FinalPartitionsResponse struct{ Epochs map[int32]wire.Epoch }

// ImportDelaysRequest hands exported records to the delay coordinator of their
// partition's copy. It may be repeated, and is refused once the mirror has changed.
// The coordinator stores the records that it lacks, with 2^54 subtracted from their serials.
//
//wire:api 70 versions=0-1 memory=8
//wire:since 1 Records[].User Records[].Via
type ImportDelaysRequest struct {
	Mirror  string
	Version int64 // of the mirror
	Target  wire.PartitionID
	Records []wire.MovedDelay
}

// ImportDelaysResponse says that the records are replicated.
type ImportDelaysResponse struct{}
