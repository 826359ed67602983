package wire

// A MovedDelay is a pending record on its way to another cluster.
//
//wire:clone Body
type MovedDelay struct {
	Due, Serial int64
	Body        []byte // event time, key, value and headers

	// From version 1; either may be empty.
	User string // who scheduled the record, or owned Via
	Via  string // the delay topic that it was taken from
}

// ExportDelaysRequest asks the delay coordinator of a sealed partition for its
// first pending records. It fails with BUSY while it is not settled what is pending.
//
//wire:api 69 versions=0-2 memory=8
//wire:since 2 RemoveAll
type ExportDelaysRequest struct {
	Target    PartitionID
	CountOnly bool         // change nothing, and return no records
	Remove    []MovedDelay // the previous response's, without bodies and writers; they are deleted first
	RemoveAll bool         // the mirror has them already; from version 2
}

// ExportDelaysResponse has records in the order of release.
//
//wire:since 1 Records[].User Records[].Via
type ExportDelaysResponse struct {
	Pending int64 // includes Records
	Records []MovedDelay
}

// ImportDelaysRequest hands exported records to the delay coordinator of their
// partition's copy. It may be repeated, and is refused once the mirror has changed.
//
//wire:api 70 versions=0-1 memory=8
//wire:since 1 Records[].User Records[].Via
type ImportDelaysRequest struct {
	Mirror  string
	Version int64 // of the mirror
	Target  PartitionID
	Records []MovedDelay
}

// ImportDelaysResponse says that the records are replicated.
type ImportDelaysResponse struct{}
