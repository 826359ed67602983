package audit

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/wire"
)

// maxRefusals limits the distinct refusals of a class in a second. Without it, anyone
// could fill the disks with a trail that is kept forever.
const maxRefusals = 128

// A recorder aggregates logins, denials and data access.
type recorder struct {
	task     *work.Task // runs flush
	overflow atomic.Int64
	behind   atomic.Bool // see Trail.Behind

	mu       sync.Mutex
	batch          // the open one
	repeats  batch // see repeatedLogins
	logins   repeatedLogins
	refusals map[class]int
	renewAt  time.Duration                    // of refusals
	writes   map[wire.AuditRecord]*openWrites // by their announcement
	writers  int64                            // numbers them
	spool    spool
	flusher  flusher
}

// A class is the refusals that share a limit, so that one user's flood hides no other's.
type class struct {
	principal string // empty for logins, where it is only claimed
	outcome   string
}

// openWrites counts one caller's writes to a topic that have no outcome yet.
type openWrites struct {
	announcement wire.AuditRecord
	count, order int64
}

// Observe counts an event. Equal events between two flushes share a record.
func (t *Trail) Observe(who *admission.Caller, r wire.AuditRecord) {
	t.count(t.attribute(who, r), event{}, false)
}

// Access counts a read or a write of an audited topic.
func (t *Trail) Access(who *admission.Caller, a dataplane.Access) {
	r := wire.AuditRecord{Action: a.Op.String(), ResourceType: "topic", Resource: a.Topic, Origins: a.Origins,
		Outcome: "ok", Detail: a.Detail, Bytes: a.Bytes}
	t.count(t.attribute(who, r), event{ranges: a.Ranges}, false)
}

// ObserveID counts an operation that ended with err, and lists the id of its object in the
// record's Detail. Unless listAll is set, only the first ids between two flushes are listed.
func (t *Trail) ObserveID(who *admission.Caller, r wire.AuditRecord, err error, id string, listAll bool) {
	r.Outcome = outcome(err)
	if err != nil {
		r.Error = wire.CodeOf(err).Error()
	}
	t.count(t.attribute(who, r), event{id: id}, listAll)
}

// BeginWrite announces a write to an audited topic before its append. If the broker crashes
// before the call of end, the trail still names the writer. Call end after Access, if any.
func (t *Trail) BeginWrite(who *admission.Caller, topic, origins string) (end func()) {
	key := t.attribute(who, wire.AuditRecord{Action: wire.OpWrite.String(), ResourceType: "topic", Resource: topic, Origins: origins,
		Outcome: "unknown", Detail: interruptedWrite})
	r := &t.recorder
	r.mu.Lock()
	t.rotateIfEnded()
	w := r.writes[key]
	if w == nil {
		r.writers++
		w = &openWrites{announcement: key, order: r.writers}
		r.writes[key] = w
	}
	w.count++
	t.announce(key)
	t.unlockAndWrite(&r.batch)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		if w.count--; w.count == 0 {
			delete(r.writes, key)
		}
	}
}

func (t *Trail) announce(key wire.AuditRecord) {
	if b := &t.recorder.batch; b.index[key] == nil {
		key.Time = t.time()
		t.begin(b, key)
	}
}

func (t *Trail) rotateIfEnded() {
	if r := &t.recorder; t.ended(&r.batch) && r.spool.below(2) {
		t.rotate()
	}
}

// rotate seals the open batch. The next one announces the writes that are still open.
func (t *Trail) rotate() {
	r := &t.recorder
	t.seal(&r.batch)
	byOrder := func(a, b *openWrites) int { return cmp.Compare(a.order, b.order) }
	for _, w := range slices.SortedFunc(maps.Values(r.writes), byOrder) {
		t.announce(w.announcement)
	}
}

// count adds an attributed record to its tally, and returns once that would survive a crash.
// A record without a count and a time is a single event that happens now.
func (t *Trail) count(record wire.AuditRecord, e event, listAll bool) {
	r := &t.recorder
	r.mu.Lock()
	defer t.unlockAndWrite(&r.batch)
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
	if listAll && len(y.ids) == idsPerRecord {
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

// unlockAndWrite ends a change of b.
func (t *Trail) unlockAndWrite(b *batch) {
	log := b.log
	t.scheduleFlush()
	t.recorder.mu.Unlock()
	switch {
	case log == nil:
	case t.Manual:
		log.write() // as in writeWhileWanted
	default:
		log.await()
	}
}
