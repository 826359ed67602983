package wire

// A MirrorCut describes the consistent state of the source on which a forced promotion
// would land, or has landed.
//
//wire:text Error
//wire:long Topics
type MirrorCut struct {
	Time      int64            // in Unix milliseconds, by the source's clock; 0: there is no cut
	AgeMillis int64            // by the clock of the mirror's cluster; it stops at a promotion
	Error     string           // why there is no newer cut
	Topics    []MirrorCutTopic // by name; a promotion takes other topics as they are
}

// A MirrorCutTopic is one topic's part in a cut.
type MirrorCutTopic struct {
	Name   string
	Time   int64 // earlier than the cut's if the topic is no longer copied, later while others are held back; 0: it awaits its first
	Delays int64 // pending delayed records; -1: the mirror's user may not read them, or the promotion left them
	Sealed bool  // the source will never have more
	// CopyEnds holds each partition's end before a forced promotion. The records between
	// MirrorPartition.End and this are in quarantine.
	CopyEnds []Offset
	// StableEnds holds, likewise, an offset below which the promotion has aborted no record.
	StableEnds []Offset
}

// MirrorCutRequest asks a mirror's source for a consistent cut, or for the delayed records
// in one. Brokers also use it among themselves. Its contents are for brokers only.
//
//wire:api 75 memory=2
//wire:clone Body Data
type MirrorCutRequest struct {
	Action uint8
	Body   []byte // JSON
	Data   []byte // byte strings, each after its length
}

// MirrorCutResponse has the form of the request.
//
//wire:clone Body Data
type MirrorCutResponse struct {
	Body []byte
	Data []byte
}
