package coordinators

import (
	"log/slog"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/work"
	"github.com/teralog/teralog/broker/internal/cluster/node"
	"github.com/teralog/teralog/broker/internal/coordinator/salvage"
	"github.com/teralog/teralog/broker/internal/dataplane/admission"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// Damage lets an operator give up the damaged records of a coordinator's log.
type Damage struct {
	node     *node.Node
	salvager *salvage.Salvager
}

// NewDamage adds a queue to jobs.
func NewDamage(n *node.Node, jobs *work.Set, recorder *events.Recorder) *Damage {
	return &Damage{n, &salvage.Salvager{
		Queue: jobs.NewDetachedQueue("skipping damage", 1, 1), Wheel: jobs.Wheel(), Now: n.Now, Submit: n.Submit,
		Skipped: func(p *repl.Partition, lost storage.CorruptRange) {
			recorder.Record(events.DamageSkipped, slog.String("topic", p.Topic()), slog.Int("part", int(p.ID().Partition)),
				slog.Int64("from", int64(lost.From)), slog.Int64("to", int64(lost.To)))
		},
	}}
}

// Skip salvages a shard that this broker leads, and responds with the offsets lost.
func (d *Damage) Skip(_ *admission.Caller, req *wire.SkipDamageRequest, reply func(wire.Message, error)) {
	image, id := d.node.Image(), wire.PartitionID{Topic: topicIDs[req.Kind], Partition: req.Shard}
	state := image.Partition(id)
	p, err := d.node.Leader(id)
	if state == nil || state.Leader != d.node.ID() {
		err = wire.CodeNotCoordinator
	}
	if err != nil {
		reply(nil, err)
		return
	}
	d.salvager.Run(p, state, req.ValidateOnly, func(lost []storage.CorruptRange, err error) {
		resp := new(wire.SkipDamageResponse)
		for _, r := range lost {
			resp.Lost = append(resp.Lost, wire.OffsetRange(r))
		}
		reply(resp, err)
	})
}
