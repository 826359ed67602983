package audit

import (
	"cmp"
	"maps"
	"slices"

	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/internal/transport"
	"github.com/teralog/teralog/wire"
)

// interruptedWrite is the Detail of an announcement.
const interruptedWrite = "was writing when the broker or its disk failed"

// A writer is one caller of BeginWrite for one topic. While it exists, each batch announces it.
type writer struct {
	announcement wire.AuditRecord
	announced    *transport.Gate // nil until a batch with a log has it
	open         int             // writes without an outcome
	active       bool            // a write has begun during the open batch
	order        int64
}

// BeginWrite announces a write to an audited topic, so that the trail names the writer even if
// the broker crashes before the outcome. The write must wait at the gate, which is already open
// for a steady writer. Call end after Access, if any.
func (t *Trail) BeginWrite(who *admission.Caller, topic, origins string) (_ *transport.Gate, end func()) {
	key := t.attribute(who, wire.AuditRecord{Action: wire.OpWrite.String(), ResourceType: "topic", Resource: topic, Origins: origins,
		Outcome: "unknown", Detail: interruptedWrite})
	r := &t.recorder
	r.mu.Lock()
	t.rotateIfEnded()
	w := r.writers[key]
	if w == nil {
		r.lastWriter++
		w = &writer{announcement: key, order: r.lastWriter}
		r.writers[key] = w
		t.announce(key)
		t.scheduleFlush()
	}
	w.open++
	w.active = true
	gate := w.announced
	if r.log != nil && (gate == nil || gate.Err() != nil) {
		gate = new(transport.Gate)
		w.announced = gate
		t.unlockAndSync(&r.batch, gate, true)
	} else {
		r.mu.Unlock()
	}
	return gate, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		w.open--
	}
}

func (t *Trail) announce(key wire.AuditRecord) {
	key.Time = t.time()
	t.begin(&t.recorder.batch, key)
}

// carryWriters announces in a new batch those who are still writing, and forgets the others.
func (t *Trail) carryWriters() {
	writers := t.recorder.writers
	maps.DeleteFunc(writers, func(_ wire.AuditRecord, w *writer) bool { return w.open == 0 && !w.active })
	byOrder := func(a, b *writer) int { return cmp.Compare(a.order, b.order) }
	for _, w := range slices.SortedFunc(maps.Values(writers), byOrder) {
		w.active = false
		t.announce(w.announcement)
	}
}

// writing reports whether any write has no outcome yet.
func (r *recorder) writing() bool {
	for _, w := range r.writers {
		if w.open > 0 {
			return true
		}
	}
	return false
}
