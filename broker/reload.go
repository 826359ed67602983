package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/events"
)

// reloadOn reloads the certificates, keys and settings at every signal until ctx is done.
// reread returns the configuration as the next start would see it, and may be nil.
func (b *Broker) reloadOn(ctx context.Context, signals <-chan os.Signal, reread func() (Config, error)) {
	for {
		select {
		case <-signals:
		case <-ctx.Done():
			return
		}
		if err := b.ReloadStoreKeys(); err != nil {
			b.events.Record(events.ReloadFailed, slog.Any("err", err))
		}
		b.config.reloadCerts(b.certs, b.log, &b.events)
		if reread == nil {
			continue
		}
		c, err := reread()
		if err == nil {
			err = errors.Join(b.reloadSettings(&c), b.AddDataDirs(c))
		}
		if err != nil {
			b.events.Record(events.ReloadFailed, slog.Any("err", err))
		}
	}
}

// reloadSettings adopts the values of c that can change at run time, and logs the
// changes that cannot.
func (b *Broker) reloadSettings(c *Config) error {
	base, err := b.config.withSettings(c.liveSettings())
	if err != nil {
		return err
	}
	base.IgnoreOverrides = c.IgnoreOverrides
	for _, k := range Keys {
		if k.get(c) != k.get(base) && k.Name != "data-dir" && (c.From[k.Name] != fromHost || base.From[k.Name] != fromHost) {
			b.log.Warn("a changed setting needs a restart", "name", k.Name)
		}
	}
	b.live.base.Store(base)
	return b.overrides.Refresh()
}

// AddDataDirs takes the empty directories into service that c lists after those in use.
// It ignores c's other settings, and waits for the disks. The controller learns of the
// directories soon afterwards. The next start must list them too.
func (b *Broker) AddDataDirs(c Config) error {
	current, wanted := b.node.Dirs().Paths(), c.Dirs()
	if len(wanted) < len(current) || !slices.Equal(wanted[:len(current)], current) {
		return fmt.Errorf("without a restart, data-dir can only be extended at its end; in use are %q", current)
	}
	for _, path := range wanted[len(current):] {
		if err := b.node.AddDir(path, b.services.dirAdded); err != nil {
			return fmt.Errorf("add the data directory %q: %w", path, err)
		}
	}
	return nil
}

// writeConfig writes the settings in force.
func (b *Broker) writeConfig(w io.Writer) error {
	c := *b.live.current.Load()
	c.DataDirs = slices.Concat(c.DataDirs, b.node.Dirs().Paths()[len(c.Dirs()):])
	return writeSettings(w, c.InForce())
}
