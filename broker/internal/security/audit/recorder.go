package audit

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// maxRefusals limits the distinct refusals of a class in a second. Without it, anyone
// could fill the disks with a trail that is kept forever.
const maxRefusals = 128

// A recorder aggregates logins, denials and data access.
type recorder struct {
	task     *work.Task // runs flush
	overflow atomic.Int64
	behind   atomic.Bool // the spool is full

	mu         sync.Mutex
	batch            // the open one
	repeats    batch // see repeatedLogins
	logins     repeatedLogins
	refusals   map[class]int
	renewAt    time.Duration                // of refusals
	notices    map[wire.AuditRecord]*notice // by their record
	lastNotice int64                        // numbers them
	windows    int                          // in all notices
	unnoticed  int64                        // accesses with audit.flush=ahead that have waited
	syncer     syncer
	spool      spool
	flusher    flusher
}

// A class is the refusals that share a limit, so that one user's flood hides no other's.
type class struct {
	principal string // empty for logins, where it is only claimed
	outcome   string
}

// Observe counts an event. Equal events between two flushes share a record.
func (t *Trail) Observe(who *admission.Caller, r wire.AuditRecord) {
	t.count(who, t.attribute(who, r), event{}, false)
}

// Access counts reads or writes of an audited topic, and holds their gate unless a notice covers them.
func (t *Trail) Access(who *admission.Caller, a dataplane.Access) {
	r, record := &t.recorder, t.accessRecord(who, a)
	r.mu.Lock()
	t.addEvent(record, event{ranges: a.Ranges}, true)
	if a.Ahead && t.noticed(record, a) {
		t.scheduleFlush()
		r.mu.Unlock()
		return
	}
	if a.Ahead {
		r.unnoticed++
	}
	t.unlockAndSync(&r.batch, cmp.Or(a.Gate, gateOf(who)), true)
}

func (t *Trail) accessRecord(who *admission.Caller, a dataplane.Access) wire.AuditRecord {
	return t.attribute(who, wire.AuditRecord{Action: a.Op.String(), ResourceType: "topic", Resource: a.Topic, Origins: a.Origins,
		Outcome: "ok", Detail: a.Detail, Count: a.Count, Bytes: a.Bytes})
}

// ObserveID counts an operation that ended with err, and lists the id of its object in the
// record's Detail. Unless its topic is audited, only the first ids between two flushes are listed.
func (t *Trail) ObserveID(who *admission.Caller, r wire.AuditRecord, err error, id string, audited bool) {
	r.Outcome = outcome(err)
	if err != nil {
		r.Error = wire.CodeOf(err).Error()
	}
	t.count(who, t.attribute(who, r), event{id: id}, audited)
}

func (t *Trail) rotateIfEnded() {
	if r := &t.recorder; r.batch.full() && r.spool.below(2) {
		t.rotate()
	}
}

// rotate seals the open batch, and begins the next.
func (t *Trail) rotate() {
	t.seal(&t.recorder.batch)
	t.carryNotices()
	if t.recorder.syncer.err != nil { // only a write shows that the disk works again; this one yields no record
		t.announce(wire.AuditRecord{})
	}
}

// count adds an event, and holds the caller's gate until that is durable. A required event
// is an access to an audited topic: its id is always listed, and it has no response without its record.
func (t *Trail) count(who *admission.Caller, record wire.AuditRecord, e event, required bool) {
	r := &t.recorder
	r.mu.Lock()
	t.addEvent(record, e, required)
	t.unlockAndSync(&r.batch, gateOf(who), required)
}

// addEvent adds an attributed record to its tally. One without a count and a time is a single event that happens now.
func (t *Trail) addEvent(record wire.AuditRecord, e event, required bool) {
	r := &t.recorder
	t.rotateIfEnded()
	key := keyOf(record)
	if r.index[key] == nil {
		key = t.limit(key)
	}
	y := r.index[key]
	if y == nil {
		first := key
		first.Time = cmp.Or(record.Time, t.time())
		y = t.begin(&r.batch, first)
	}
	e.count, e.bytes = max(record.Count, 1), record.Bytes
	r.add(y, e)
	if required && len(y.ids) == idsPerRecord {
		delete(r.index, key)
	}
}

func keyOf(r wire.AuditRecord) wire.AuditRecord {
	r.Time, r.Count, r.Bytes = time.Time{}, 0, 0
	return r
}

// limit returns the key under which an event without a tally is counted.
func (t *Trail) limit(key wire.AuditRecord) wire.AuditRecord {
	r := &t.recorder
	if r.counted >= maxTallies { // the spool is full too, and has long refused what it can
		r.overflow.Add(1)
		key = summary(key, true)
		if r.counted >= 2*maxTallies && r.index[key] == nil {
			key.Principal = wire.Wildcard
		}
		return key
	}
	if key.Outcome == "ok" {
		return key
	}
	// Refusals must not use up the spool, or they would stop the audited topics.
	if now := t.Now().Mono; now >= r.renewAt && r.spool.below(0.5) {
		r.refusals = map[class]int{}
		r.renewAt = now + flushInterval
	}
	c := class{key.Principal, key.Outcome}
	if key.Action == login {
		c.principal = ""
	}
	if n := r.refusals[c]; n >= maxRefusals {
		r.overflow.Add(1)
		key = summary(key, n >= 2*maxRefusals && r.index[summary(key, false)] == nil)
	}
	if r.index[key] == nil {
		r.refusals[c]++
	}
	return key
}

// summary drops the fields that a client can vary at will, so that a flood
// still shows who sent it.
func summary(key wire.AuditRecord, anySource bool) wire.AuditRecord {
	key.Resource, key.Origins, key.Error = "", "", ""
	key.Detail = "too many distinct events to list"
	if key.Action == login && key.Outcome == "failed" {
		key.Principal, key.Tenant = wire.Wildcard, "" // only claimed
	}
	if anySource {
		key.Tenant, key.Source = "", ""
	}
	return key
}

func gateOf(who *admission.Caller) *transport.Gate {
	if who == nil {
		return nil
	}
	return who.Gate
}
