package broker

import (
	"cmp"
	"log/slog"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/salvage"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// salvageService lets an operator give up the damaged records of a coordinator.
func salvageService(b *Broker) (service, error) {
	s := &salvage.Salvager{
		Queue: b.work.NewDetachedQueue("skipping damage", 1, 1), Wheel: b.wheel, Now: b.env.Now, Submit: b.submit,
		Skipped: func(p *repl.Partition, lost storage.CorruptRange) {
			b.event(EventDamageSkipped, slog.String("topic", p.Topic()), slog.Int("part", int(p.ID().Partition)),
				slog.Int64("from", int64(lost.From)), slog.Int64("to", int64(lost.To)))
		},
	}
	skip := func(_ *admission.Caller, req *wire.SkipDamageRequest, reply func(wire.Message, error)) {
		image, id := b.Image(), wire.PartitionID{Topic: coordinatorTopics[req.Kind], Partition: req.Shard}
		state := image.Partition(id)
		p, err := b.ledPartition(id)
		if state == nil || state.Leader != b.config.Node {
			err = wire.CodeNotCoordinator
		}
		if err = cmp.Or(image.Require(coord.Level3, "skipping damage"), err); err != nil {
			reply(nil, err)
			return
		}
		s.Run(p, state, req.ValidateOnly, func(lost []storage.CorruptRange, err error) {
			resp := new(wire.SkipDamageResponse)
			for _, r := range lost {
				resp.Lost = append(resp.Lost, wire.OffsetRange(r))
			}
			reply(resp, err)
		})
	}
	return service{calls: map[wire.API]func(*wire.Call){wire.APISkipDamage: handle(b, skip)}}, nil
}
