package coordinators

import (
	"log/slog"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/coordinator/delay"
	"github.com/teralog/teralog/broker/internal/dataplane"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
	"github.com/teralog/teralog/wire/peer"
)

// Mirrors reads what the metadata says about mirrors.
type Mirrors interface {
	// CheckImport fails unless the mirror is still at the step that sent req.
	CheckImport(image *coord.Image, req *peer.ImportDelaysRequest) error
	// VoidsDelays returns which delayed records of a copy a failback has yet to quarantine.
	VoidsDelays(image *coord.Image, topic string) delay.Void
	// Promoting reports whether the mirror of a copy has begun to make topics writable.
	Promoting(image *coord.Image, topic string) bool
	// CopyOf returns the local copy of another cluster's topic, or nil.
	CopyOf(image *coord.Image, source wire.TopicID) *coord.Topic
}

func (d *Delays) mirroring(id wire.PartitionID) (m delay.Mirroring) {
	image := d.node.Image()
	if t := image.TopicByID(id.Topic); t != nil {
		m.Role, m.Trashed = t.Config.Mirror, t.Trashed()
		if m.Role == coord.MirrorTarget {
			m.Void, m.Promoting = d.mirrors.VoidsDelays(image, t.Name), d.mirrors.Promoting(image, t.Name)
		}
	}
	m.Failback, _ = image.Rewind(id)
	m.Restored = image.ImportEpoch(id.Topic)
	return m
}

// Export gives a promoted mirror the pending records of a sealed partition.
func (d *Delays) Export(who *admission.Caller, req *wire.ExportDelaysRequest, reply func(wire.Message, error)) {
	topic, err := d.data.ResolveFor(who, wire.OpRead, d.node.Image(), req.Target)
	if err != nil {
		reply(nil, err)
		return
	}
	d.coordinator.Export(req, func(resp *wire.ExportDelaysResponse, err error) {
		if err == nil && len(resp.Records) > 0 {
			size := 0
			for _, r := range resp.Records {
				size += len(r.Body)
			}
			d.data.NoteAccess(who, wire.OpRead, topic, int64(size), dataplane.Delayed)
		}
		reply(resp, err)
	})
}

// Import stores what a promotion has exported from the source.
func (d *Delays) Import(req *peer.ImportDelaysRequest, reply func(wire.Message, error)) {
	fence := func() error { return d.mirrors.CheckImport(d.node.Image(), req) }
	d.coordinator.Import(req, fence, func(err error) { reply(&peer.ImportDelaysResponse{}, err) })
}

// Drop cancels the erased records that a promotion has made pending.
func (d *Delays) Drop(req *peer.DropDelaysRequest, reply func(wire.Message, error)) {
	d.coordinator.Drop(req.Target, req.IDs, func(err error) { reply(&peer.DropDelaysResponse{}, err) })
}

// Cancel removes a pending record. It also takes the id that the record had before a
// promotion moved it here.
func (d *Delays) Cancel(who *admission.Caller, req *wire.CancelDelayRequest, reply func(wire.Message, error)) {
	image := d.node.Image()
	copied := d.mirrors.CopyOf(image, req.ID.Target.Topic)
	if copied == nil {
		d.CancelHere(req, reply)
		return
	}
	if err := who.Authorize(wire.OpWrite, wire.ResourceTopic, copied.Name); err != nil {
		reply(nil, err)
		return
	}
	req.ID.Target.Topic, req.ID.Serial = copied.ID, req.ID.Serial-delay.MoveShift
	Locator{d.node}.Call(wire.DelayCoordinator, req.ID.Target.String(), req, func(err error) {
		if err != nil && !wire.CodeOf(err).Definite() { // the session makes a retry safe
			err = wire.Errorf(wire.CodeCoordinatorUnavailable, "%v", err)
		}
		reply(&wire.CancelDelayResponse{}, err)
	})
}

// CancelHere removes a pending record from a shard led here.
func (d *Delays) CancelHere(req *wire.CancelDelayRequest, reply func(wire.Message, error)) {
	d.coordinator.Cancel(*req, func(err error) { reply(&wire.CancelDelayResponse{}, err) })
}

// checkRelease refuses a release that was sent before a failback, since its records
// may have moved.
func (d *Delays) checkRelease(id wire.PartitionID, req *peer.ReleaseRequest) error {
	if req.MinEpoch < d.mirroring(id).Failback {
		return wire.Errorf(wire.CodeBusy, "the release was sent before a failback")
	}
	return nil
}

// settleRelease responds to a release that a read-only partition has refused. An earlier
// attempt may have preceded the seal, so READ_ONLY is kept for a batch that is surely absent.
func (d *Delays) settleRelease(p *repl.Partition, batch wire.Batch, refusal string, reply func(wire.Message, error)) {
	unsure := &wire.Error{Code: wire.CodeBusy, Message: refusal}
	if !p.View().Final() {
		reply(nil, unsure)
		return
	}
	d.node.Barrier(func(err error) {
		state := d.node.Image().Partition(p.ID())
		p.Holds(batch, func(v *repl.View, held bool) {
			switch {
			case err != nil || v == nil || !v.Final() || state == nil || state.LeaderEpoch != v.Epoch:
				reply(nil, unsure)
			case held:
				reply(&peer.ReleaseResponse{Epoch: v.Epoch, Base: -1}, nil)
			default:
				reply(nil, &wire.Error{Code: wire.CodeReadOnly, Message: refusal})
			}
		})
	})
}

// quarantineDelays is delay.Config.Quarantine.
func (c Config) quarantineDelays(shard int32, target wire.PartitionID, name string, batches []byte, records int) error {
	p, err := c.Node.Leader(wire.PartitionID{Topic: coord.DelaysTopic, Partition: shard})
	if err != nil {
		return err
	}
	folder, err := p.Dir().QuarantineBatches(name, batches)
	if err == nil {
		c.Events.Record(events.DelaysQuarantined, slog.Uint64("id", uint64(target.Topic)), slog.Int("part", int(target.Partition)),
			slog.Int("records", records), slog.String("path", folder))
	}
	return err
}
