package dataplane

import (
	"cmp"
	"strings"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/internal/transport"
	"github.com/teralog/teralog/wire"
)

// Rights gives what a client needs on a topic for each of the plane's operations, and in
// Transact on the transactional id of a produce request. The table of operations sets it.
type Rights struct{ Produce, Transact, Fetch, ListOffsets, Trim wire.Op }

// ResolveFor is Authorize for an access that takes place now; see CheckAudit.
func (d *Plane) ResolveFor(who *admission.Caller, op wire.Op, image *coord.Image, id wire.PartitionID) (*coord.Topic, error) {
	t, err := d.Authorize(who, op, image, id)
	if err = cmp.Or(err, d.CheckAudit(who, op, t)); err != nil {
		return nil, err
	}
	return t, nil
}

// Authorize returns the topic of a partition on which the caller may perform op.
// Internal topics are only for the broker itself.
func (d *Plane) Authorize(who *admission.Caller, op wire.Op, image *coord.Image, id wire.PartitionID) (*coord.Topic, error) {
	t, err := d.Resolve(image, id)
	if err != nil {
		return nil, err
	}
	if who != nil && t.Internal() {
		return nil, wire.Errorf(wire.CodeDenied, "clients cannot access the internal topic %s", t.Name)
	}
	if err := who.Authorize(op, wire.ResourceTopic, t.Name); err != nil {
		return nil, err
	}
	if t.Config.Mirror == coord.MirrorRestoring {
		return nil, wire.Errorf(wire.CodeOffline, "topic %s is being restored; see `teralog backup status`", t.Name)
	}
	if t.Config.Mirror == coord.MirrorSealed && op != wire.OpDescribe && strings.HasPrefix(t.Name, backupapi.AuditPrefix) {
		if err := who.Authorize(wire.OpRead, wire.ResourceCluster, ""); err != nil { // as for the cluster's own trail
			return nil, err
		}
	}
	return t, nil
}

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
	BeginWrite(who *admission.Caller, topic, origins string) (announced *transport.Gate, end func())
	Behind() bool
}

// An OffsetRange is the offsets of a partition from First to Last, inclusive.
type OffsetRange struct {
	Partition   int32
	First, Last wire.Offset
}

// An Access is a client's read or write of an audited topic.
type Access struct {
	Op      wire.Op
	Topic   string
	Origins string // as in wire.AuditRecord
	Detail  string
	Bytes   int64
	Ranges  []OffsetRange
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
	var inherited coord.AuditMode
	if d.InheritedAudit != nil && MayHoldCopies(t) {
		inherited, origins = d.InheritedAudit(t.ID)
	}
	wanted := coord.AuditWrites
	if op == wire.OpRead {
		wanted = coord.AuditReads
	}
	return origins, (t.Config.Audit|inherited)&wanted != 0
}

// NoteAccess reports a client's read or write, if that is audited. Otherwise it allocates nothing.
func (d *Plane) NoteAccess(who *admission.Caller, op wire.Op, t *coord.Topic, bytes int64, detail string,
	ranges ...OffsetRange) {
	if who == nil {
		return
	}
	if origins, audited := d.Audits(op, t); audited {
		// The copy keeps the callers' ranges on their stacks.
		d.Audit.Access(who, Access{op, t.Name, origins, detail, bytes, append([]OffsetRange(nil), ranges...)})
	}
}
