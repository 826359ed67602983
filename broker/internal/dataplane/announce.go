package dataplane

import (
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/transport"
	"github.com/teralog/teralog/wire"
)

// announce names the caller to the audit trail as a writer of each audited topic.
func (p *Produce) announce() {
	if p.Caller == nil {
		return
	}
	for i, e := range p.entries {
		if i > 0 && p.entries[i-1].topic == e.topic && p.entries[i-1].refusal == nil {
			e.announced = p.entries[i-1].announced
			continue
		}
		if origins, audited := p.plane.Audits(wire.OpWrite, e.topic); audited && e.refusal == nil {
			gate, end := p.plane.Audit.BeginWrite(p.Caller, e.topic.Name, origins)
			e.announced = gate
			p.endAudits = append(p.endAudits, end)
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
		if origins, audited := d.Audits(wire.OpWrite, t); audited {
			gate, end = d.Audit.BeginWrite(who, t.Name, origins)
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
