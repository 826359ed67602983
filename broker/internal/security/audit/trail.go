package audit

import (
	"cmp"
	"encoding/json"
	"log/slog"
	"math"
	"time"

	"github.com/teralog/teralog/broker/internal/base/metrics"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/peernet"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/broker/internal/dataplane/internaltopic"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// Principals that are not users.
const (
	Anonymous = "@anonymous"
	Broker    = "@broker"
)

// Config connects a Trail to its broker. No function may block.
type Config struct {
	Enabled     bool // record administrative changes
	Node        wire.NodeID
	Incarnation wire.UUID // of this process, as in its registration
	Topic       *internaltopic.Replicas
	Peers       peernet.Caller
	Work        *work.Set
	Log         *slog.Logger

	// Counted events wait in the existing directory Dir. Without FS they wait only in memory.
	FS  vfs.FS
	Dir string
	// Manual has the callers sync the events themselves, so that nobody waits for the disk at a gate.
	Manual bool

	Image   func() *coord.Image
	Submit  func(coord.Command, func(coord.Result, error))
	Barrier func(done func(error))
	// Broadcast sends req to every live broker and waits briefly for them.
	Broadcast func(req wire.Message, done func())
	Now       func() mem.Now
	NewID     func() wire.UUID
}

// A Trail is one broker's part of the audit trail. It is safe for concurrent use.
type Trail struct {
	Config
	recorder recorder
	outcomes pendingOutcomes
	appender appender
	sender   copySender
	resender resender
	copies   copyStore
}

// New returns a trail that is idle until something is recorded.
func New(c Config) *Trail {
	t := &Trail{Config: c}
	t.recorder.refusals = map[class]int{}
	t.recorder.notices = map[wire.AuditRecord]*notice{}
	queue := c.Work.NewDetachedQueue("the audit recorder", 1, 0)
	t.recorder.task = queue.NewTask(t.flush)
	t.recorder.logins.task = queue.NewTask(t.EndLogins)
	t.resender.task = queue.NewTask(t.resend)
	t.resender.busy = map[wire.NodeID]bool{}
	syncs := c.Work.NewDetachedQueue("the audit syncer", 2, 0)
	t.recorder.syncer.task = syncs.NewTask(t.sync)
	t.recorder.syncer.watchdog = syncs.NewTask(t.abandonSync)
	t.sender.timer = syncs.NewTask(t.sendCopies)
	t.copies.byOrigin = map[wire.NodeID]int64{}
	t.copies.files.byOrigin = map[wire.NodeID]openCopy{}
	t.copies.queue = c.Work.NewDetachedQueue("the audit copies", 1, maxCopyJobs)
	t.copies.reads = c.Work.NewDetachedQueue("the reader of audit copies", 1, maxCopyJobs)
	t.copies.task = t.copies.queue.NewTask(t.settleCopies)
	t.appender.task = c.Work.NewDetachedQueue("the audit appender", 1, 0).NewTask(t.drain)
	return t
}

// Principal returns the name under which a caller is recorded.
func Principal(who *admission.Caller) string {
	if who == nil {
		return Broker
	}
	return cmp.Or(who.Principal, Anonymous)
}

// Limits that keep a record within one metadata value, even if JSON escapes every byte.
const (
	maxResourceBytes = 512
	maxDetailBytes   = 8 << 10
)

func shorten(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return s[:n] + "…"
}

func (t *Trail) attribute(who *admission.Caller, r wire.AuditRecord) wire.AuditRecord {
	r.Node, r.Principal = t.Node, Principal(who)
	r.Resource, r.Detail = shorten(r.Resource, maxResourceBytes), shorten(r.Detail, maxDetailBytes)
	r.Error = shorten(r.Error, maxResourceBytes)
	if len(r.Origins) > maxDetailBytes {
		r.Origins = wire.Wildcard
	}
	if who == nil {
		return r
	}
	r.Tenant = who.Tenant
	if who.Host.IsValid() {
		r.Source = who.Host.String()
	}
	return r
}

func (t *Trail) time() time.Time { return time.UnixMilli(t.Now().Wall).UTC() }

func appendLine(dst []byte, r wire.AuditRecord) []byte {
	line, _ := json.Marshal(r) // the clock stays within the years that JSON allows
	return append(append(dst, line...), '\n')
}

// Wrap returns cmd as submitted by who. If it changes anything, the records commit with it.
func (t *Trail) Wrap(who *admission.Caller, cmd coord.Command, records ...wire.AuditRecord) coord.Command {
	as := coord.As{Principal: Principal(who), Command: cmd}
	if who != nil {
		as.Principal = cmp.Or(who.Identity(), as.Principal) // the controller needs a token's roles
	}
	for i := 0; t.Enabled && i < len(records); i++ {
		r := t.attribute(who, records[i])
		r.Time, r.Outcome = t.time(), "ok"
		as.Audit = appendLine(as.Audit, r)
	}
	return as
}

// Size returns about how many bytes r adds to a command, which holds coord.MaxValueBytes.
func (t *Trail) Size(who *admission.Caller, r wire.AuditRecord) int {
	return len(appendLine(nil, t.attribute(who, r)))
}

// backlog counts the metadata items that await the audit topic, up to limit.
func backlog(image *coord.Image, limit int) (n int) {
	for range image.Items(coord.AuditTable, "") {
		if n++; n == limit {
			break
		}
	}
	return n
}

// WriteMetrics writes the state of the trail.
func (t *Trail) WriteMetrics(w *metrics.Writer) {
	t.recorder.mu.Lock()
	spooled, notices, unnoticed := t.recorder.spool.bytes, len(t.recorder.notices), t.recorder.unnoticed
	t.recorder.mu.Unlock()
	t.sender.mu.Lock()
	uncopied := t.sender.uncopied
	t.sender.mu.Unlock()
	w.Gauge("teralog_audit_spool_bytes", "Audit events that wait on this broker's disk. At 256 MiB it refuses audited reads and writes.", float64(spooled))
	w.Gauge("teralog_audit_copy_bytes", "Copies of other brokers' uncommitted audit events on this broker's disk. It takes up to 512 MiB from each.", float64(t.copies.bytes.Load()))
	w.Counter("teralog_audit_uncopied_flushes_total", "Flushes of audit events of which no other broker of the cluster took a copy in time.", float64(uncopied))
	w.Gauge("teralog_audit_notices", "Open notices of users who are reading or writing audited topics at this broker.", float64(notices))
	w.Counter("teralog_audit_notice_waits_total", "Waits for a flush despite audit.flush=ahead, because no durable notice covered the access.", float64(unnoticed))
	w.Gauge("teralog_audit_pending", "Metadata entries whose audit records have not reached the audit topic.", float64(backlog(t.Image(), math.MaxInt)))
	w.Counter("teralog_audit_records_total", "Audit records that this broker appended to the audit topic.", float64(t.appender.appended.Load()))
	w.Counter("teralog_audit_overflow_total", "Events counted without their resource because too many were waiting.", float64(t.recorder.overflow.Load()))
}
