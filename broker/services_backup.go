package broker

import (
	"cmp"

	"github.com/teralog/teralog/broker/internal/base/objstore"
	"github.com/teralog/teralog/broker/internal/job/backup"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/api/backupapi"
	"github.com/teralog/teralog/wire"
)

// backupStore returns how to reach the URLs of backups.
func (c *Config) backupStore() objstore.Config {
	return objstore.Config{
		Endpoint: cmp.Or(c.BackupEndpoint, c.TierEndpoint), Region: cmp.Or(c.BackupRegion, c.TierRegion),
		Addressing: c.TierAddressing, Credentials: c.TierCredentials, Purpose: "backup",
	}
}

func (c *Config) checkBackups() error {
	store := c.backupStore()
	store.URL = "s3://bucket"
	if _, err := objstore.Open(store); err != nil && c.BackupEndpoint+c.BackupRegion != "" {
		return err
	}
	return backup.CheckRoot(c.BackupRoot)
}

// backupService takes and restores backups.
func (b *Broker) backupService() (service, error) {
	c, store := &b.config, b.config.backupStore()
	store.Now, store.FS, store.Keys = b.env.Now, b.env.storeFS(), b.keys
	s := backup.New(backup.Config{
		Node: b.node, Data: b.data, Work: b.work, Log: b.log, Events: &b.events, NewID: b.env.NewID,
		Holders: map[wire.TopicID]backup.Holder{coord.TransactionsTopic: b.coordinators.Txns, coord.DelaysTopic: b.coordinators.Delays.Coordinator()},
		Locator: b.coordinators.Locator, Mirrors: b.mirrors, Delays: b.coordinators.Delays.Coordinator(),
		Store: store, Root: c.BackupRoot, TierURL: c.TierURL,
		Ended: func(j backupapi.Job) { b.security.Trail.RecordEnd("backup.end", j.Action+" "+j.ID, j.Error) },
	})
	b.backups, b.compactor.Paused, b.tier.RetentionHeld, b.data.CheckTrim = s, s.HoldsCompaction, s.HoldsRetention, s.CheckTrim
	return service{health: s.Health, metrics: s.WriteMetrics, changed: s.Changed, close: s.Close}, nil
}
