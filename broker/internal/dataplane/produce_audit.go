package dataplane

import (
	"github.com/teralog/teralog/internal/transport"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/wire"
)

// announce gives the audit trail notice of the writes to each audited topic.
func (p *Produce) announce() {
	if p.Caller == nil {
		return
	}
	var run accessRun
	for from, to := 0, 0; from < len(p.entries); from = to {
		run.begin(p.plane, wire.OpWrite, p.entries[from].topic)
		for ; to < len(p.entries) && p.entries[to].topic == run.topic; to++ {
			if e := p.entries[to]; run.audited && e.refusal == nil {
				end := e.partition.View().End
				run.add(0, OffsetRange{e.partition.ID().Partition, end, end + wire.Offset(max(e.records, 1)) - 1})
				e.unplaced = true
			}
		}
		if run.Count == 0 {
			continue
		}
		gate, end := p.plane.Audit.BeginWrite(p.Caller, run.Access)
		p.endAudits = append(p.endAudits, end)
		for _, e := range p.entries[from:to] {
			if e.unplaced {
				e.announced = gate
			}
		}
	}
}

// pendingAnnouncement returns one that is not on the disk yet, or nil.
func (p *Produce) pendingAnnouncement() *transport.Gate {
	for _, e := range p.entries {
		if e.announced.Latch() != nil {
			return e.announced
		}
	}
	return nil
}

// place is repl.Write.Placed.
func (e *entry) place() {
	if e.unplaced {
		e.noted = true
		e.leaveUnplaced()
	}
}

// leaveUnplaced follows the append or the failure of an audited write.
func (e *entry) leaveUnplaced() {
	e.unplaced = false
	if p := e.request; p.unplaced.Add(-1) == 0 {
		p.notePlaced()
	}
}

// notePlaced records the request's appends, so that the trail makes them durable during their replication.
func (p *Produce) notePlaced() {
	var gate *transport.Gate
	if p.Caller.Gate != nil && p.Acks != wire.AcksNone {
		gate = new(transport.Gate)
	}
	var run accessRun
	for _, e := range p.entries {
		if e.noted {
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

// noteOutcome records what notePlaced cannot know, for a write that is stored or may be.
func (e *entry) noteOutcome(err error) {
	p, bytes, detail := e.request, e.bytes, ""
	if e.noted && err == nil {
		return
	}
	if e.noted {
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
