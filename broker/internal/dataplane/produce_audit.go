package dataplane

import (
	"sync/atomic"

	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/rpc/transport"
)

// A produceAudit is the audit state of a request that writes to an audited topic. Other requests have none.
type produceAudit struct {
	request  *Produce
	batches  []*batchAudit
	ends     []func()     // of Auditor.BeginWrite
	unplaced atomic.Int32 // batches in the stage auditDispatched
}

// A batchAudit is the audit state of one batch for an audited topic. Other batches have none.
type batchAudit struct {
	all       *produceAudit
	entry     *entry
	stage     auditStage
	announced *transport.Gate // opens once the trail has notice of the write; nil if the batch was refused before
}

// An auditStage says how far an audited write has come.
type auditStage uint8

const (
	auditUnnoted    auditStage = iota // notePlaced does not record it
	auditAnnounced                    // the trail is being given notice
	auditDispatched                   // its partition has neither appended nor refused it
	auditPlaced                       // it is in the log, and notePlaced records that
)

// announce gives the audit trail notice of the writes to each audited topic.
func (p *Produce) announce() {
	if p.Caller == nil {
		return
	}
	for from, to := 0, 0; from < len(p.entries); from = to {
		topic := p.entries[from].topic
		for to < len(p.entries) && p.entries[to].topic == topic {
			to++
		}
		access, audited := p.plane.accessTo(wire.OpWrite, topic)
		if !audited {
			continue
		}
		if p.audit == nil {
			p.audit = &produceAudit{request: p}
		}
		p.audit.announce(access, p.entries[from:to])
	}
}

// announce gives notice of entries, which are of the topic of the empty access.
func (a *produceAudit) announce(access Access, entries []*entry) {
	for _, e := range entries {
		e.audit = &batchAudit{all: a, entry: e}
		a.batches = append(a.batches, e.audit)
		if e.refusal == nil {
			end := e.partition.View().End
			access.Count++
			access.Ranges = append(access.Ranges, OffsetRange{e.partition.ID().Partition, end, end + wire.Offset(max(e.records, 1)) - 1})
			e.audit.stage = auditAnnounced
		}
	}
	if access.Count == 0 {
		return
	}
	gate, end := a.request.plane.Audit.BeginWrite(a.request.Caller, access)
	a.ends = append(a.ends, end)
	for _, e := range entries {
		if e.audit.stage == auditAnnounced {
			e.audit.announced = gate
		}
	}
}

// pendingAnnouncement returns one that is not on the disk yet, or nil. a may be nil.
func (a *produceAudit) pendingAnnouncement() *transport.Gate {
	for i := 0; a != nil && i < len(a.batches); i++ {
		if gate := a.batches[i].announced; gate.Latch() != nil {
			return gate
		}
	}
	return nil
}

// end follows the request's last write.
func (a *produceAudit) end() {
	for _, end := range a.ends {
		end()
	}
}

// dispatch refuses w if its announcement has failed, and otherwise has its append noted.
func (b *batchAudit) dispatch(w *repl.Write) {
	switch {
	case b.stage != auditAnnounced:
	case b.announced.Err() != nil:
		b.stage = auditUnnoted
		b.entry.refusal, w.Rules.Refusal = errAuditBehind, errAuditBehind
	default:
		b.stage = auditDispatched
		b.all.unplaced.Add(1)
		w.Placed = func() { b.leavePartition(auditPlaced) }
	}
}

// leavePartition follows the append or the failure of the write. Only the first call counts.
func (b *batchAudit) leavePartition(next auditStage) {
	if b.stage != auditDispatched {
		return
	}
	b.stage = next
	if b.all.unplaced.Add(-1) == 0 {
		b.all.notePlaced()
	}
}

// notePlaced records the request's appends, so that the trail makes them durable during their replication.
func (a *produceAudit) notePlaced() {
	p := a.request
	var gate *transport.Gate
	if p.Caller.Gate != nil && p.Acks != wire.AcksNone {
		gate = new(transport.Gate)
	}
	var run accessRun
	for _, e := range p.entries {
		if e.audit != nil && e.audit.stage == auditPlaced {
			p.plane.noteRun(p.Caller, run.begin(p.plane, wire.OpWrite, e.topic), gate)
			run.add(e.bytes, e.placedAt())
		}
	}
	p.plane.noteRun(p.Caller, run.Access, gate)
	if mem.Mutant("write acknowledged before its audit event") {
		return
	}
	p.pending.Add(1) // the calling entry has not finished yet
	gate.Then(func(err error) {
		if err != nil {
			p.Caller.Gate.Fail(err)
		}
		p.finishOne(nil)
	})
}

func (e *entry) placedAt() OffsetRange {
	return OffsetRange{e.partition.ID().Partition, e.at.First, e.at.Last}
}

// finish takes the outcome of the write, and records what notePlaced cannot know if it is stored or may be.
func (b *batchAudit) finish(err error) {
	b.leavePartition(auditUnnoted)
	noted := b.stage == auditPlaced
	if wire.CodeOf(err).Definite() || err == ErrRetryUnrecorded || noted && err == nil {
		return
	}
	e := b.entry
	p, bytes, detail := e.request, e.bytes, ""
	if noted {
		bytes = 0
	}
	if err != nil {
		detail = "not acknowledged"
	}
	if e.at.First < 0 { // such as an old duplicate, whose original has its own record
		p.plane.NoteAccess(p.Caller, wire.OpWrite, e.topic, bytes, detail)
	} else {
		p.plane.NoteAccess(p.Caller, wire.OpWrite, e.topic, bytes, detail, e.placedAt())
	}
}
