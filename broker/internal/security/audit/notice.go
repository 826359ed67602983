package audit

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// The Detail of a notice. It is stored in the spool, and tells a writer's notice from a reader's after a restart.
const (
	interruptedWrite = "was writing when the broker or its disk failed"
	interruptedRead  = "was reading when the broker or its disk failed"
)

const (
	// noticeLifetime is how long a notice with offsets outlasts its last use.
	noticeLifetime = 5 * time.Second
	// With so many notices, or windows in all, a further access waits for its own event.
	maxNotices, maxWindows = 8192, 1 << 16
)

// A notice says that one caller is writing or reading one topic. Each batch has a tally without
// events for every notice, which becomes a record only if the broker or its disk fails.
//
// With audit.flush=ahead a notice also has offsets, and an access within them need not wait for
// its event. The event goes to the open batch, whose tally has those offsets too. A batch drops
// its notices only once its events and the next batch's notices are durable; see Trail.persist.
type notice struct {
	record  wire.AuditRecord // is Widened if the notice has offsets
	order   int64
	tally   *tally          // in the open batch
	durable *transport.Gate // nil until a batch with a log has the notice
	open    int             // writes without an outcome
	usedAt  time.Duration
	windows windows
}

func (n *notice) expired(now time.Duration) bool {
	lifetime := flushInterval
	if n.record.Widened {
		lifetime = noticeLifetime
	}
	return n.open == 0 && now-n.usedAt > lifetime
}

// isWriteNotice reports whether a tally is the notice of a write.
func (y *tally) isWriteNotice() bool { return y.Detail == interruptedWrite }

// noticeKey returns the record of the notice for the attributed record of an access.
func noticeKey(r wire.AuditRecord, a dataplane.Access) wire.AuditRecord {
	r.Outcome, r.Detail, r.Widened = "unknown", interruptedWrite, a.Ahead
	if a.Op == wire.OpRead {
		r.Detail = interruptedRead
	}
	return keyOf(r)
}

// BeginWrite gives notice of a write to an audited topic, so that the trail names the writer even if
// the broker crashes before the outcome. a.Ranges are the offsets that it expects. The write must
// wait at the gate, which is already open for a steady writer. Call end after Access, if any.
func (t *Trail) BeginWrite(who *admission.Caller, a dataplane.Access) (_ *transport.Gate, end func()) {
	key := noticeKey(t.accessRecord(who, a), a)
	r := &t.recorder
	r.mu.Lock()
	t.rotateIfEnded()
	n := t.useNotice(key)
	n.open++
	gate := n.durable
	if a.Ahead && r.log != nil {
		if durable, _ := t.cover(n, a); !durable {
			gate = t.nextSync()
			r.unnoticed++
		}
	}
	r.mu.Unlock()
	if t.Manual && gate.Latch() != nil {
		t.sync()
	}
	return gate, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		n.open--
	}
}

// noticed reports whether a durable notice covers an access. It adds or extends the notice for those that follow.
func (t *Trail) noticed(record wire.AuditRecord, a dataplane.Access) bool {
	r, key := &t.recorder, noticeKey(record, a)
	if r.log == nil || r.flusher.closed || t.Behind() || len(r.notices) >= maxNotices && r.notices[key] == nil {
		return false
	}
	n := t.useNotice(key)
	durable, whole := t.cover(n, a)
	return durable && whole && isOpen(n.durable) || mem.Mutant("audit notice trusted before it is durable")
}

func isOpen(g *transport.Gate) bool { return g.Latch() == nil && g.Err() == nil }

// useNotice returns the notice with that record, which is durable or waits for a sync.
func (t *Trail) useNotice(key wire.AuditRecord) *notice {
	r := &t.recorder
	n := r.notices[key]
	if n == nil {
		r.lastNotice++
		n = &notice{record: key, order: r.lastNotice, tally: t.announce(key)}
		r.notices[key] = n
		t.scheduleFlush()
	}
	n.usedAt = t.Now().Mono
	if r.log != nil && (n.durable == nil || n.durable.Err() != nil) {
		n.durable = t.nextSync()
	}
	return n
}

// cover extends the windows of n for an access. It reports whether they durably have its
// offsets, and whether the limits have allowed a window for each of its ranges.
func (t *Trail) cover(n *notice, a dataplane.Access) (durable, whole bool) {
	r := &t.recorder
	durable, whole = true, true
	var grown []dataplane.OffsetRange
	for _, accessed := range a.Ranges {
		w := n.windows.find(accessed, a.Op == wire.OpWrite)
		if w == nil && r.windows < maxWindows {
			if w = n.windows.add(accessed); w != nil {
				r.windows++
			}
		}
		if w == nil {
			whole = false
			continue
		}
		covered, renew := w.use(accessed, n.usedAt)
		durable = durable && (covered || w.durable >= w.First && mem.Mutant("audit notice covers any offset"))
		if renew {
			w.renewal = t.nextSync()
			grown = append(grown, w.OffsetRange)
		}
	}
	if len(grown) > 0 {
		r.add(n.tally, event{ranges: grown})
	}
	return durable, whole
}

func (t *Trail) announce(key wire.AuditRecord) *tally {
	key.Time = t.time()
	return t.begin(&t.recorder.batch, key)
}

// carryNotices renews the notices in a new batch, and forgets those that have expired.
func (t *Trail) carryNotices() {
	r, now := &t.recorder, t.Now().Mono
	maps.DeleteFunc(r.notices, func(_ wire.AuditRecord, n *notice) bool { return n.expired(now) })
	r.windows = 0
	byOrder := func(a, b *notice) int { return cmp.Compare(a.order, b.order) }
	for _, n := range slices.SortedFunc(maps.Values(r.notices), byOrder) {
		n.tally = t.announce(n.record)
		if ranges := n.windows.advance(now, t.nextSync); len(ranges) > 0 && !mem.Mutant("audit notice left out of the next batch") {
			r.windows += len(ranges)
			r.add(n.tally, event{ranges: ranges})
		}
	}
}

// resting reports whether the open batch has nothing but notices with offsets, none of which has
// expired. Another batch would only repeat it.
func (r *recorder) resting(now time.Duration) bool {
	if r.counted > 0 || len(r.notices) == 0 || r.syncer.err != nil {
		return false
	}
	for _, n := range r.notices {
		if !n.record.Widened || n.expired(now) {
			return false
		}
	}
	return true
}

// writing reports whether any write has no outcome yet.
func (r *recorder) writing() bool {
	for _, n := range r.notices {
		if n.open > 0 {
			return true
		}
	}
	return false
}
