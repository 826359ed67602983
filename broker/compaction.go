package broker

import (
	"log/slog"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/compactor"
	"github.com/teralog/teralog/broker/internal/peer"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/wire"
)

// compactionService compacts the local replicas of compacted topics.
func (b *Broker) compactionService() (service, error) {
	b.compactor = compactor.New(compactor.Config{
		Set: b.set, Dirs: b.dirs, Image: b.Image, Work: b.work, Now: b.env.Now,
		Rate: b.config.CompactionRate, MapBytes: int(b.config.CompactionMemory), MaxDelaysLag: b.config.purgeInterval(),
		Failed: func(p *repl.Partition, err error) {
			b.event(EventCompactionFailed, slog.String("topic", p.Topic()), slog.Int("part", int(p.ID().Partition)), slog.Any("err", err))
		},
	})
	return service{
		calls:   map[wire.API]func(*wire.Call){wire.APICompact: handle(b, b.compact)},
		peer:    map[wire.API]func(*wire.Call){wire.APICompact: b.compactFollower},
		metrics: b.compactor.Metrics,
		close:   b.compactor.Close,
	}, nil
}

func (b *Broker) compact(_ *admission.Caller, req *wire.CompactRequest, reply func(wire.Message, error)) {
	p, err := b.data.Leader(req.ID)
	if _, unknown := b.data.Resolve(b.Image(), req.ID); unknown != nil {
		err = unknown
	}
	if err != nil {
		reply(nil, err)
		return
	}
	b.compactor.Request(p, req.Target, func(resp *wire.CompactResponse, err error) {
		for _, r := range p.Progress() {
			if err == nil && r.Node != b.config.Node && r.InSync && r.Cleaned < resp.Target {
				// The client's next poll repeats a call that fails.
				b.net.Call(r.Node, peer.Service, &wire.CompactRequest{ID: req.ID, Target: resp.Target}, new(wire.CompactResponse), func(error) {})
			}
		}
		reply(resp, err)
	})
}

func (b *Broker) compactFollower(c *wire.Call) {
	var req wire.CompactRequest
	if err := c.Decode(&req); err != nil {
		c.ReplyError(err)
		return
	}
	if p := b.set.Replica(req.ID); p != nil {
		b.compactor.Follow(p, req.Target)
	}
	c.Reply(&wire.CompactResponse{Target: req.Target})
}
