package broker

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/purge"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/wire"
)

// purgeService removes trimmed records from the files.
func purgeService(b *Broker) (service, error) {
	s := purge.New(purge.Config{
		Node: b.config.Node, Set: b.set, Dirs: b.dirs, Work: b.work, Now: b.env.Now, Image: b.Image, Submit: b.coord.Submit,
		Interval: b.config.purgeInterval(), Rate: b.config.CompactionRate,
	})
	b.purger, b.data.Trimmed = s, s.Mark
	return service{
		calls: map[wire.API]func(*wire.Call){
			wire.APIPurge: handle(b, func(_ *admission.Caller, req *wire.PurgeRequest, reply func(wire.Message, error)) {
				servePurge(b, *req, reply)
			}),
		},
		peer: map[wire.API]func(*wire.Call){
			wire.APIPurge: handlePeer(func(req *wire.PurgeRequest, reply func(wire.Message, error)) { reply(s.Local(req), nil) }),
		},
		health: s.Health, metrics: s.Metrics, close: s.Close,
	}, nil
}

// purgeInterval leaves half of the time for the work itself.
func (c *Config) purgeInterval() time.Duration { return c.PurgeWithin / 2 }

// servePurge passes a request on to every replica, and reports one that is not done.
func servePurge(b *Broker, req wire.PurgeRequest, reply func(wire.Message, error)) {
	image := b.Image()
	t, unknown := b.data.Resolve(image, req.ID)
	p, err := b.data.Leader(req.ID)
	if err = cmp.Or(image.Require(coord.Level3, "a purge"), unknown, err); err != nil {
		reply(nil, err)
		return
	}
	if start := b.tier.Start(req.ID, p.View().Start); req.Before < 0 {
		req.Before = start
	} else if req.Before > start {
		reply(nil, wire.Errorf(wire.CodeOutOfRange, "cannot purge before offset %d: the log starts at %d; trim it first", req.Before, start))
		return
	}
	nodes := image.Partition(req.ID).Replicas
	all := make([]wire.PurgeResponse, len(nodes)+1)
	if t.Config.Tiered {
		if done, err := b.tier.Purged(req.ID, req.Before); err != nil {
			all[len(nodes)] = wire.PurgeResponse{Pending: "the object store: " + err.Error(), Failed: true}
		} else if !done {
			all[len(nodes)].Pending = "the object store is being updated"
		}
	}
	b.purger.Mark(req.ID, req.Before, func() {
		b.broadcast(nodes, &req, func(i int, resp wire.Message, err error) {
			if all[i].Pending = fmt.Sprintf("node %d does not respond", nodes[i]); err == nil {
				all[i] = *resp.(*wire.PurgeResponse)
			}
		}, func() {
			resp := all[max(slices.IndexFunc(all, func(r wire.PurgeResponse) bool { return r.Pending != "" }), slices.IndexFunc(all, func(r wire.PurgeResponse) bool { return r.Failed }), 0)]
			resp.Before = req.Before
			reply(&resp, nil)
		})
	})
}
