package peer

import "github.com/teralog/teralog/wire"

// A CopyAuditRequest gives another broker copies of audit events that are not committed yet.
//
//wire:api 91
type CopyAuditRequest struct {
	Origin wire.NodeID
	Parts  []AuditPart // none in a probe
}

// An AuditPart is a piece of the file of one batch of events.
type AuditPart struct {
	Stream string
	Number int64
	Offset int64
	Data   []byte
}

// A CopyAuditResponse says where each file continues. A part beyond that was not taken.
type CopyAuditResponse struct {
	Sizes       []int64   // by part
	Incarnation wire.UUID // a new process may have lost the earlier copies
}

// A ResendAuditRequest gives another broker the file of a batch of audit events whose commit is late.
// The parts come in order, and the whole replaces a copy that has less.
//
//wire:api 93
type ResendAuditRequest struct {
	Origin wire.NodeID
	Part   AuditPart
	Last   bool
}

// A ResendAuditResponse names the process that has taken the part.
type ResendAuditResponse struct {
	Incarnation wire.UUID
}

// A FindAuditRequest asks what a broker has of a batch of audit events that the sender is about to commit.
//
//wire:api 92 memory=1
type FindAuditRequest struct {
	Origin wire.NodeID
	Stream string
	First  int64 // the stream's first batch that is not committed
	Number int64
	Size   int64 // of the sender's intact frames; -1 if they are the complete batch
}

// A FindAuditResponse is empty if the broker has no more than the sender.
//
//wire:clone Rest
type FindAuditResponse struct {
	Wait     bool   // it has an earlier batch, or is the origin and will commit this one itself
	Rest     []byte // its intact frames after Size
	Complete bool   // Rest is the complete batch instead
}
