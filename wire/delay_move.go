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
