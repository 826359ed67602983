package wire

// The actions of an ErasureRequest.
const (
	ErasureList uint8 = iota
	ErasurePlan
	ErasureAdd
	ErasureCheck
)

// Limits on an erasure, inclusive.
const (
	MaxErasedPerRequest = 20_000    // records
	MaxErased           = 1_000_000 // records in one erasure
	MaxErasureReference = 200       // bytes
)

// An ErasureRequest lists erasures (Action 0), asks which other topics may hold copies of the records of
// Topics (1), or names records to erase (2). The client finds those, so that the brokers learn only their
// positions. An erasure takes any number of requests with its ID and Topics, and the last has Complete.
// Action 3 asks which records of Partitions are erased, by their offsets and own times.
//
//wire:api 100
type ErasureRequest struct {
	Action uint8
	ID     string // in a listing: only this erasure, with its statements; "": all
	Topics []string

	Reference  string
	Urgent     bool // its rewrites do not wait for a round of purges
	Complete   bool
	Partitions []ErasedPartition
	Cancelled  int64 // pending delayed records that the client has cancelled, in all
	Unreadable int64 // records for which its conditions could not be evaluated, in all
}

// An ErasedPartition names records of one partition.
//
//wire:long Records
type ErasedPartition struct {
	ID      PartitionID
	End     Offset // of the search, exclusive
	Records []ErasedRecord
}

// An ErasureResponse has the erasures of a listing, newest first, the topics of a plan, or the records of a check.
type ErasureResponse struct {
	Erasures    []Erasure
	Copies      []string
	DelayTopics []string // among Copies
	Erased      []ErasedPartition
}

// An Erasure is a receipt.
type Erasure struct {
	ID, User, Reference string
	Created             int64 // ms since the epoch
	Topics              []string
	Records             int64        // erased in those topics
	Copies              int64        // erased or cancelled elsewhere
	State               ErasureState // the highest of its statements
	Statements          []ErasureStatement
}

// An ErasureStatement says what is known of one place that may have held the records.
//
//wire:text Subject Detail
type ErasureStatement struct {
	State   ErasureState
	Subject string // such as "orders/3" or "backup 20260131-0200"
	Detail  string
}

// An ErasureState is the state of a statement, or of a whole erasure.
type ErasureState uint8

// The states.
const (
	ErasureConfirmed   ErasureState = iota // the records are gone
	ErasureRemains                         // they may remain, and the erasure will not remove them
	ErasureHeld                            // a hold keeps them; the erasure continues when that ends
	ErasureUnconfirmed                     // the work goes on
)

func (s ErasureState) String() string {
	return [...]string{"confirmed", "remains", "held", "unconfirmed"}[min(s, ErasureUnconfirmed)]
}
