package node

import (
	"errors"
	"log/slog"
	"slices"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/wire"
)

// AddDir formats an empty directory and takes it into service. attach prepares the
// services, before anything else can see the directory. Unlike other methods, it blocks.
func (n *Node) AddDir(path string, attach func(*storage.Dir)) error {
	ds := n.dirs
	ds.adding.Lock()
	defer ds.adding.Unlock()
	d, err := ds.format(path, n.Image().Level())
	if err != nil {
		return err
	}
	ds.mu.Lock()
	defer ds.mu.Unlock()
	if ds.sealed {
		return errors.Join(wire.CodeShuttingDown, d.Abandon())
	}
	n.set.AddDir(d)
	attach(d)
	ds.grown.Store(new(append(slices.Clip(ds.Open()), d)))
	n.reconciler.AddDir(d)
	n.env.Events.Record(events.DirectoryAdded, slog.String("dir", path))
	return nil
}

// format does for one new directory what a start and its registration would.
func (ds *Dirs) format(path string, level coord.Level) (*storage.Dir, error) {
	switch formatted, err := storage.Formatted(ds.env.FS, path); {
	case err != nil:
		return nil, err
	case formatted:
		return nil, errors.New("it is a data directory already, and only a restart opens those")
	case len(ds.absent)+len(ds.unusable) > 0:
		return nil, errors.New("another data directory is missing, and this may be its mount point; restart with that disk or with lost-dirs")
	}
	o := ds.options(ds.Metadata().Cluster(), len(ds.Open())+1)
	o.Level = int(level)
	d, err := storage.OpenDir(ds.env.FS, path, o)
	if err != nil {
		return nil, err
	}
	if err = errors.Join(d.SaveInventory(), d.SaveOrigin()); err == nil {
		err = ds.saveList([]wire.UUID{d.ID()})
	}
	if err != nil {
		return nil, errors.Join(err, d.Abandon())
	}
	return d, nil
}

// seal makes AddDir fail from now on.
func (ds *Dirs) seal() {
	ds.mu.Lock()
	defer ds.mu.Unlock()
	ds.sealed = true
}
