package wire

// A MirrorErasuresRequest is a standby's poll for the erasures of its source (Action 0: has anything
// changed since Version; 1: register Topics, store Reports and return the unconfirmed erasures), or
// asks for the erased records of a partition in [From, To) (2). Topics that the caller may not read are ignored.
//
//wire:api 102
type MirrorErasuresRequest struct {
	Action  uint8
	Mirror  string // as in a MirrorHoldRequest
	Created UUID   // tells the mirror from an earlier one of its name
	Role    FollowerRole
	Record  int64 // the version of the mirror in its cluster, which orders its roles
	Topics  []TopicID
	Version int64 // Version, or with action 1 Cursor, of the last response; 0: none
	Reports []ErasureReport

	ID       PartitionID
	From, To Offset
}

// The actions of a MirrorErasuresRequest.
const (
	MirrorErasuresProbe uint8 = iota
	MirrorErasuresSync
	MirrorErasuresLookup
)

// A FollowerRole says whether a mirror applies its source's erasures, or why not.
type FollowerRole uint8

// The roles.
const (
	FollowerActive   FollowerRole = iota
	FollowerFailback              // it is promoted, and applies them while its old source copies it
	FollowerPromoted
	FollowerDeleted
	FollowerTooOld // its cluster's feature level
)

// An ErasureReport is a standby's progress with an erasure.
//
//wire:text Detail
type ErasureReport struct {
	ID     string
	Digest uint64 // of the MirroredErasure that it has applied
	State  ErasureState
	Detail string
}

// A MirrorErasuresResponse has the erasures of action 1, oldest first, or the records of action 2.
//
//wire:long Records
type MirrorErasuresResponse struct {
	Version  int64 // of the source's erasures and registrations
	Cursor   int64 // the erasures that have not changed since need no more work
	Erasures []MirroredErasure
	Records  []ErasedRecord
	Deleted  []TopicID // those of the request's Topics that the source has deleted or moved to the trash
	Withheld bool      // an erasure is left out, since the caller has lost the right to read its topics
}

// A MirroredErasure is what concerns a standby of an erasure. If the request has reported the same Digest, only ID, Digest and Final are set.
type MirroredErasure struct {
	ID     string
	Digest uint64
	Final  bool // the source has neither the records nor copies of them

	User, Reference string
	Created         int64 // ms since the epoch
	Urgent          bool
	Topics          []string
	Parts           []MirroredPart
}

// A MirroredPart has the positions of erased records in one partition, encoded as in the metadata.
type MirroredPart struct {
	Data []byte
}
