package broker

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/compactor"
	"github.com/teralog/teralog/broker/internal/job/erasure"
	"github.com/teralog/teralog/broker/internal/job/erasure/sweeper"
	"github.com/teralog/teralog/broker/internal/job/indexer"
	"github.com/teralog/teralog/broker/internal/job/purge"
	"github.com/teralog/teralog/broker/internal/job/tier"
	"github.com/teralog/teralog/broker/internal/listener/relay"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/mem"
	"github.com/teralog/teralog/repl"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

const (
	defaultTierCache   = 128 << 20
	defaultTierUploads = 4
)

// compactionService compacts the local replicas of compacted topics.
func (b *Broker) compactionService() (service, error) {
	b.compactor = compactor.New(compactor.Config{
		Set: b.node.Set(), Dirs: b.node.Dirs().Open(), Image: b.node.Image, Work: b.work, Now: b.env.Now, Barrier: b.node.Barrier,
		Rate: b.config.CompactionRate, MapBytes: int(b.config.CompactionMemory), MaxDelaysLag: b.config.purgeInterval(),
		Failed: func(p *repl.Partition, err error) {
			b.events.Record(events.CompactionFailed, slog.String("topic", p.Topic()), slog.Int("part", int(p.ID().Partition)), slog.Any("err", err))
		},
	})
	return service{
		metrics:  b.compactor.Metrics,
		close:    b.compactor.Close,
		dirAdded: b.compactor.AddDir,
	}, nil
}

// purgeService removes trimmed records from the files.
func (b *Broker) purgeService() (service, error) {
	s := purge.New(purge.Config{
		Node: b.config.Node, Set: b.node.Set(), Dirs: b.node.Dirs().Open(), Work: b.work, Now: b.env.Now, Image: b.node.Image, Submit: b.node.Coord().Submit,
		Interval: b.config.purgeInterval(), Rate: b.config.CompactionRate,
	})
	b.purger, b.data.Trimmed = s, s.Mark
	return service{health: s.Health, metrics: s.Metrics, dirAdded: s.AddDir, close: s.Close}, nil
}

// erasureService removes single records. It follows the services whose copies its receipts name.
func (b *Broker) erasureService() (service, error) {
	s := erasure.New(erasure.Config{Node: b.node, Work: b.work, Compactor: b.compactor, Purger: b.purger, Owners: b.security.OwnersIn})
	s.Reporters = append(s.Reporters, b.backups.ErasureStatements)
	s.Reporters = append(s.Reporters, b.mirrors.Source.ErasureStatements)
	s.Sweep = sweeper.Sweeper{Relay: relay.Relay{Node: b.node, Peers: b.node.Net()}, NewID: b.env.NewID}.Run
	s.Appending = b.mirrors.Erased.Appending
	b.erasures = s
	return service{changed: s.Changed, health: s.Health, metrics: s.Metrics}, nil
}

// indexService builds the key indexes of the local replicas.
func (b *Broker) indexService() (service, error) {
	x := indexer.New(indexer.Config{
		Set: b.node.Set(), Dirs: b.node.Dirs().Open(), Work: b.work, Now: b.env.Now, Image: b.node.Image, Rate: b.config.CompactionRate,
	})
	b.indexer = x
	return service{health: x.Health, metrics: x.Metrics, dirAdded: x.AddDir, close: x.Close}, nil
}

// purgeInterval leaves half of the time for the work itself.
func (c *Config) purgeInterval() time.Duration { return c.PurgeWithin / 2 }

// tierStore returns the configured object store, or nil, without accessing it.
func (c *Config) tierStore(fs vfs.FS, now func() mem.Now, keys *objstore.Keyring) (objstore.Store, error) {
	if c.TierURL == "" && c.TierEndpoint == "" {
		return nil, nil
	}
	return objstore.Open(objstore.Config{URL: c.TierURL, Endpoint: c.TierEndpoint, Region: c.TierRegion, Addressing: c.TierAddressing,
		Credentials: c.TierCredentials, FS: fs, Now: now, Keys: keys})
}

// tierService runs also without a store, so that remote records are reported as
// unavailable, not as deleted.
func (b *Broker) tierService() (service, error) {
	store, err := b.config.tierStore(b.env.storeFS(), b.env.Now, b.keys)
	if err != nil {
		return service{}, err
	}
	b.tier = tier.New(tier.Config{
		Store: store, Keys: b.keys, Cluster: b.node.Cluster(), Work: b.work, Now: b.env.Now, NewID: b.env.NewID,
		Image: b.node.Image, Replica: b.node.Set().Replica, Watch: b.node.Set().Watch(), Submit: b.node.Submit, Barrier: b.node.Barrier, Report: b.reportTier,
		RecoveredAt: b.node.RecoveredAt(), PurgeDue: b.purger.Due, PurgeCharge: b.purger.Charge, PurgeInterval: b.config.purgeInterval(),
		IsController: func() bool { return b.node.Coord().Controller() == b.config.Node },
		CacheBytes:   cmp.Or(b.config.TierCache, defaultTierCache), Uploads: cmp.Or(b.config.TierUploads, defaultTierUploads),
	})
	b.data.Remote = b.tier
	return service{
		changed: func(image *coord.Image) { b.tier.Changed(b.config.Node, image) },
		health:  b.tier.Health,
		metrics: b.tier.Metrics,
		close:   b.tier.Close,
	}, nil
}

func (b *Broker) reportTier(id wire.PartitionID, err error) {
	var fields []slog.Attr
	if t := b.node.Image().TopicByID(id.Topic); t != nil {
		fields = append(fields, slog.String("topic", t.Name), slog.Int("part", int(id.Partition)))
	}
	if err == nil {
		b.events.Record(events.TierRecovered, fields...)
		return
	}
	b.events.Record(events.TierFailed, append(fields, slog.Any("err", err))...)
}
