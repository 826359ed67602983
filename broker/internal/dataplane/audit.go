package dataplane

import (
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// CheckAudit refuses a client's read or write that must be recorded, and cannot be now. t may be nil.
func (d *Plane) CheckAudit(who *admission.Caller, op wire.Op, t *coord.Topic) error {
	if who != nil && t != nil && (op == wire.OpRead || op == wire.OpWrite) && d.Audit != nil && d.Audit.Behind() {
		if _, audited := d.Audits(op, t); audited {
			return errAuditBehind
		}
	}
	return nil
}

var errAuditBehind error = &wire.Error{Code: wire.CodeBusy, RetryAfter: 500 * time.Millisecond, Limit: wire.LimitWork,
	Message: "the topic is audited, and the audit trail cannot record the access now; see `teralog cluster health`"}

// ErrRetryUnrecorded replaces the acknowledgement of a stored batch that CheckAudit would refuse now.
var ErrRetryUnrecorded error = wire.Errorf(wire.CodeTimeout, "the batch is stored, but the audit trail cannot record that now")

// An Auditor records the reads and writes of audited topics; see audit.Trail.
type Auditor interface {
	Access(*admission.Caller, Access)
	BeginWrite(*admission.Caller, Access) (announced *transport.Gate, end func())
	Behind() bool
}

// An OffsetRange is the offsets of a partition from First to Last, inclusive.
type OffsetRange struct {
	Partition   int32
	First, Last wire.Offset
}

// An Access is a client's reads or writes of an audited topic in one request.
type Access struct {
	Op      wire.Op
	Topic   string
	Origins string // as in wire.AuditRecord
	Detail  string
	Bytes   int64
	Ranges  []OffsetRange
	Count   int64 // of batches written or partitions read; 0 counts as 1
	Ahead   bool  // audit.flush=ahead applies
	// Gate, if set, is held in place of the caller's, which would delay the responses to earlier requests too.
	Gate *transport.Gate
}

// AuditRules says which access to a topic is audited, and how. The union of two is the stricter of them.
type AuditRules uint8

// An operation in the lower bits is audited. It waits for its record if it is also in the upper ones.
const (
	syncShift     = 2
	AllAuditRules = AuditRules(coord.AuditReads|coord.AuditWrites) * (1 + 1<<syncShift)
)

// AuditRulesOf returns those of a topic's own settings.
func AuditRulesOf(t *coord.Topic) AuditRules {
	rules := AuditRules(t.Config.Audit)
	if !t.Config.AuditAhead && !mem.Mutant("audit.flush=sync treated as ahead") {
		rules |= rules << syncShift
	}
	return rules
}

// Delayed is the Detail of an access to records that are not due yet, and so have no offsets.
const Delayed = "delayed records"

// MayHoldCopies reports whether t is of a kind that is audited with other topics.
func MayHoldCopies(t *coord.Topic) bool {
	return t.Config.DelayTarget != "" || wire.IsRetryTopic(t.Name) || wire.IsDeadLetterTopic(t.Name) ||
		strings.HasSuffix(t.Name, coord.InvalidDelaysSuffix)
}

// Audits reports whether a read or a write of t is audited, and for the sake of which other topics.
func (d *Plane) Audits(op wire.Op, t *coord.Topic) (origins string, audited bool) {
	a, audited := d.accessTo(op, t)
	return a.Origins, audited
}

// accessTo returns an empty access to t, and whether it is audited.
func (d *Plane) accessTo(op wire.Op, t *coord.Topic) (a Access, audited bool) {
	var rules AuditRules
	if d.InheritedAudit != nil && MayHoldCopies(t) {
		rules, a.Origins = d.InheritedAudit(t.ID)
	}
	rules |= AuditRulesOf(t)
	wanted := AuditRules(coord.AuditWrites)
	if op == wire.OpRead {
		wanted = AuditRules(coord.AuditReads)
	}
	a.Op, a.Topic, a.Ahead = op, t.Name, rules&(wanted<<syncShift) == 0
	return a, rules&wanted != 0
}

// NoteAccess reports a client's read or write, if that is audited. Otherwise it allocates nothing.
func (d *Plane) NoteAccess(who *admission.Caller, op wire.Op, t *coord.Topic, bytes int64, detail string,
	ranges ...OffsetRange) {
	if who == nil {
		return
	}
	if a, audited := d.accessTo(op, t); audited {
		// The copy keeps the callers' ranges on their stacks.
		a.Detail, a.Bytes, a.Ranges = detail, bytes, append([]OffsetRange(nil), ranges...)
		d.Audit.Access(who, a)
	}
}

// An accessRun joins the consecutive accesses of a request to one topic, so that
// the trail is locked once for them. It allocates only for an audited topic.
type accessRun struct {
	topic   *coord.Topic
	audited bool
	Access
}

// begin makes t the topic of the run, and returns the run that this ends, which may be empty.
func (r *accessRun) begin(d *Plane, op wire.Op, t *coord.Topic) (ended Access) {
	if t != r.topic {
		ended, r.topic = r.Access, t
		r.Access, r.audited = d.accessTo(op, t)
	}
	return ended
}

func (r *accessRun) add(bytes int64, ranges ...OffsetRange) {
	if r.audited {
		r.Count++
		r.Bytes += bytes
		r.Ranges = append(r.Ranges, ranges...)
	}
}

// noteRun reports a run unless it is empty. gate may be nil.
func (d *Plane) noteRun(who *admission.Caller, a Access, gate *transport.Gate) {
	if a.Count > 0 {
		a.Gate = gate
		d.Audit.Access(who, a)
	}
}

// Announce is for a change of t other than a produce request. It calls change once a crash could not
// hide the caller from the audit trail, or else refuse. change must call end after it has noted its
// outcome. Neither may block, and t may be nil.
func (d *Plane) Announce(who *admission.Caller, t *coord.Topic, refuse func(error), change func(end func())) {
	if err := d.CheckAudit(who, wire.OpWrite, t); err != nil {
		refuse(err)
		return
	}
	var gate *transport.Gate
	end := func() {}
	if who != nil && t != nil {
		if a, audited := d.accessTo(wire.OpWrite, t); audited {
			gate, end = d.Audit.BeginWrite(who, a)
		}
	}
	gate.Then(func(err error) {
		if err != nil {
			end()
			refuse(errAuditBehind)
			return
		}
		change(end)
	})
}
