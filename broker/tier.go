package broker

import (
	"cmp"
	"log/slog"
	"slices"

	"github.com/teralog/teralog/broker/internal/admission"
	"github.com/teralog/teralog/broker/internal/objstore"
	"github.com/teralog/teralog/broker/internal/tier"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

const (
	defaultTierCache   = 128 << 20
	defaultTierUploads = 4
)

// tierStore returns the configured object store, or nil, without accessing it.
func (c *Config) tierStore(fs storage.FS) (objstore.Store, error) {
	if c.TierURL == "" && c.TierEndpoint == "" {
		return nil, nil
	}
	return objstore.Open(objstore.Config{URL: c.TierURL, Endpoint: c.TierEndpoint, Region: c.TierRegion, Addressing: c.TierAddressing, Credentials: c.TierCredentials, FS: fs})
}

// tierService runs also without a store, so that remote records are reported as
// unavailable, not as deleted.
func (b *Broker) tierService() (service, error) {
	fs := b.env.TierFS
	if fs == nil {
		fs = b.env.FS
	}
	store, err := b.config.tierStore(fs)
	if err != nil {
		return service{}, err
	}
	b.tier = tier.New(tier.Config{
		Store: store, Cluster: b.dirs[0].Cluster(), Work: b.work, Now: b.env.Now, NewID: b.env.NewID,
		Image: b.Image, Replica: b.set.Replica, Submit: b.submit, Barrier: b.barrier, Report: b.reportTier,
		PurgeDue: b.purger.Due, PurgeInterval: b.config.purgeInterval(),
		IsController: func() bool { return b.coord.Controller() == b.config.Node },
		CacheBytes:   cmp.Or(b.config.TierCache, defaultTierCache), Uploads: cmp.Or(b.config.TierUploads, defaultTierUploads),
	})
	b.data.Remote = b.tier
	var last *coord.Image
	return service{
		calls: map[wire.API]func(*wire.Call){
			wire.APIDescribeTier: handle(b, b.describeTier),
			wire.APIRestoreTopic: handle(b, b.restoreTopic),
		},
		changed: func(image *coord.Image) {
			for c := range image.Changes(last) {
				if c.New != nil && c.Topic.Config.Tiered && c.New.Leader == b.config.Node {
					b.tier.Lead(c.ID, c.New.LeaderEpoch)
				}
			}
			last = image
		},
		health:  b.tier.Health,
		metrics: b.tier.Metrics,
		close:   b.tier.Close,
	}, nil
}

func (b *Broker) archived(id wire.PartitionID) (wire.Offset, wire.Epoch) {
	return tier.Archived(b.Image(), id)
}

func (b *Broker) reportTier(id wire.PartitionID, err error) {
	var fields []slog.Attr
	if t := b.Image().TopicByID(id.Topic); t != nil {
		fields = append(fields, slog.String("topic", t.Name), slog.Int("part", int(id.Partition)))
	}
	if err == nil {
		b.event(EventTierRecovered, fields...)
		return
	}
	b.event(EventTierFailed, append(fields, slog.Any("err", err))...)
}

// checkTier refuses tier=on without a store: nothing of the topic would ever be deleted.
func (b *Broker) checkTier(cmd coord.Command) error {
	var settings []wire.Setting
	switch c := cmd.(type) {
	case coord.As:
		return b.checkTier(c.Command)
	case coord.CreateTopic:
		settings = c.Settings
	case coord.AlterTopic:
		settings = c.Set
	}
	if b.config.TierURL == "" && slices.Contains(coord.CanonicalSettings(settings), wire.Setting{Key: "tier", Value: "on"}) {
		return cmp.Or(b.requireLevel2("tiered storage"), error(tier.ErrNoStore))
	}
	return nil
}

func (b *Broker) describeTier(_ *admission.Caller, req *wire.DescribeTierRequest, reply func(wire.Message, error)) {
	b.barrier(func(err error) {
		image := b.Image()
		if t := image.Topic(req.Topic); t != nil {
			reply(&wire.DescribeTierResponse{Partitions: tier.Describe(image, t)}, nil)
			return
		}
		reply(nil, cmp.Or(err, error(wire.CodeUnknownTopic)))
	})
}

func (b *Broker) restoreTopic(who *admission.Caller, req *wire.RestoreTopicRequest, reply func(wire.Message, error)) {
	b.tier.PlanRestore(req, func(cmd coord.RestoreTopic, err error) {
		if err = cmp.Or(b.requireLevel2("tiered storage"), err); err == nil {
			err = b.admitCreate(cmd.Topic.Partitions, false)
		}
		if err != nil {
			reply(nil, err)
			return
		}
		b.submitAdmin(who, cmd, func(r coord.Result, err error) {
			resp, image := &wire.RestoreTopicResponse{ID: r.Topic}, b.Image()
			if t := image.TopicByID(r.Topic); t != nil {
				resp.Partitions = tier.Describe(image, t)
			}
			reply(resp, err)
		})
	})
}
