package node

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"github.com/teralog/teralog/broker/internal/base/events"
	"github.com/teralog/teralog/coord"
	"github.com/teralog/teralog/internal/base/feature"
	"github.com/teralog/teralog/internal/cli/exitcode"
	"github.com/teralog/teralog/storage"
	"github.com/teralog/teralog/storage/vfs"
	"github.com/teralog/teralog/wire"
)

// openAll opens the metadata's directory first and formats new ones last: until it is
// known that none is missing, an empty one may be the mount point of an absent disk.
func (ds *Dirs) openAll(cluster wire.UUID) error {
	paths := ds.config.Dirs
	defer func() { // in the order of the configuration, whatever they were opened in
		slices.SortFunc(ds.open, func(x, y *storage.Dir) int {
			return cmp.Compare(slices.Index(paths, x.Path()), slices.Index(paths, y.Path()))
		})
	}()
	empty, err := ds.findEmpty(paths)
	if err != nil {
		return err
	}
	if err := ds.openOne(paths[0], cluster); err != nil {
		return err
	}
	for _, path := range paths[1:] {
		if slices.Contains(empty, path) || ds.isUnusable(path) {
			continue
		}
		if err := ds.openOptional(path); err != nil {
			return err
		}
	}
	empty = slices.DeleteFunc(empty, func(path string) bool { return path == paths[0] })
	known, err := ds.checkMounted(empty)
	if err != nil {
		return err
	}
	for _, path := range empty {
		if err := ds.openOptional(path); err != nil {
			return err
		}
	}
	if ds.noneLeft() {
		return exitcode.With(exitcode.IO, fmt.Errorf("no data directory can be used; the first: %w", ds.unusable[0].err))
	}
	return ds.saveList(known)
}

// findEmpty returns the paths that are not formatted. If the first is among them, all
// must be, or else the metadata is missing.
func (ds *Dirs) findEmpty(paths []string) (empty []string, err error) {
	used := ""
	for i, path := range paths {
		formatted, err := storage.Formatted(ds.env.FS, path)
		switch {
		case i > 0 && ds.skipFaulty(path, err):
		case err != nil:
			return nil, err
		case formatted:
			used = cmp.Or(used, path)
		default:
			empty = append(empty, path)
		}
	}
	if used != "" && slices.Contains(empty, paths[0]) {
		return nil, fmt.Errorf("%s: %w: the metadata directory is empty, but %s is in use; is its disk mounted? List the directory with the metadata first, or restore it",
			paths[0], storage.ErrIdentity, used)
	}
	return empty, nil
}

// journalSyncWorkers is enough for thousands of segments in half a second, on a disk whose fsync takes 8 ms.
const journalSyncWorkers = 32

// options returns how to open one of count directories.
func (ds *Dirs) options(cluster wire.UUID, count int) storage.DirOptions {
	workers := journalSyncWorkers
	if ds.env.Manual {
		workers = 1
	}
	return storage.DirOptions{
		SyncWorkers: workers,
		Node:        ds.config.ID, Cluster: cluster, Boot: ds.env.Boot, Format: true, NewID: ds.env.NewID,
		Level: feature.MinLevel, Journal: cmp.Or(ds.config.Journal, -1),
		Reserve: cmp.Or(ds.config.Reserve, -1), Files: ds.config.MaxFiles.segmentFiles(count),
	}
}

// openOne opens one data directory, or formats it.
func (ds *Dirs) openOne(path string, cluster wire.UUID) error {
	d, err := storage.OpenDir(ds.env.FS, path, ds.options(cluster, len(ds.config.Dirs)))
	if errors.Is(err, vfs.ErrLocked) {
		return fmt.Errorf("another process uses the data directory %s: %w", path, err)
	}
	if err != nil {
		return err
	}
	if damage := d.Journal().Stats().Damage; damage != nil {
		ds.env.Log.Error("the journal is damaged or missing", "dir", path, "err", damage,
			"effect", "the replicas here may lack acknowledged records and are not trusted", "fix", "check the disk")
	}
	if d.Restored() {
		ds.env.Log.Warn("the data directory is a copy or is marked as restored", "dir", path, "effect", "transactional producers are fenced unless other brokers have current replicas",
			"fix", "none after a restore; when moving a directory, delete the file origin in the copy before the start")
	}
	ds.open = append(ds.open, d)
	return nil
}

// openOptional is openOne for a directory that the node can do without.
func (ds *Dirs) openOptional(path string) error {
	err := ds.openOne(path, ds.Metadata().Cluster())
	if ds.skipFaulty(path, err) {
		return nil
	}
	return err
}

// skipFaulty reports whether err is a disk fault, and then marks the directory as
// unusable. Other errors need an operator's decision.
func (ds *Dirs) skipFaulty(path string, err error) bool {
	if !isDiskFault(err) {
		return false
	}
	ds.env.Events.Record(events.DirectoryOffline, slog.String("dir", path), slog.Any("err", err))
	ds.unusable = append(ds.unusable, unusableDir{path, err})
	return true
}

func (ds *Dirs) isUnusable(path string) bool {
	return slices.ContainsFunc(ds.unusable, func(d unusableDir) bool { return d.path == path })
}

// checkMounted returns the ids of the directories that this node has used, except
// LostDirs. It fails if one is missing and an empty directory may be its mount point.
func (ds *Dirs) checkMounted(empty []string) (known []wire.UUID, err error) {
	known, err = ds.open[0].Siblings()
	if err != nil && (len(empty) > 0 || !errors.Is(err, wire.ErrCorrupt)) {
		return nil, fmt.Errorf("cannot read this node's list of data directories: %w", err)
	}
	known = slices.DeleteFunc(known, func(id wire.UUID) bool { return slices.Contains(ds.config.LostDirs, id) })
	var missing []string
	for _, id := range known {
		if ds.ByID(id) == nil {
			missing, ds.absent = append(missing, id.String()), append(ds.absent, id)
		}
	}
	if len(empty) == 0 || len(missing) <= len(ds.unusable) {
		return known, nil
	}
	names := strings.Join(missing, ",")
	return nil, fmt.Errorf("%s: %w: it is empty, and the data directory %s is missing. Is its disk mounted? Remove the empty directory from data-dir to start without it; if the disk is permanently lost, set lost-dirs = %s",
		strings.Join(empty, ", "), storage.ErrIdentity, names, names)
}

// saveList records the node's directories, before a new one holds any data.
func (ds *Dirs) saveList(known []wire.UUID) error {
	for _, d := range ds.Open() {
		if !slices.Contains(known, d.ID()) {
			known = append(known, d.ID())
		}
	}
	return ds.open[0].SetSiblings(known)
}

// checkMetadataPresent fails if the first directory is empty while another holds
// partitions, which new metadata would turn into orphans. Package coord checks the
// first directory's own partitions.
func (ds *Dirs) checkMetadataPresent() error {
	if !ds.open[0].Start().Empty {
		return nil
	}
	for _, d := range ds.open[1:] {
		if found := d.Partitions(); len(found) > 0 {
			return fmt.Errorf("data directory %s holds partitions (%s), but the metadata directory %s is empty; list the directory with the metadata first, or restore it",
				d.Path(), found[0].Path, ds.open[0].Path())
		}
	}
	return nil
}

// checkNotAbandoned fails if this node is about to replace itself with empty directories, while
// one that it last registered is intact at a path that the configuration no longer names. A
// replacement has no such directory. registered may be nil.
func (ds *Dirs) checkNotAbandoned(registered *coord.Broker) error {
	if registered == nil || len(registered.Dirs) == 0 || registered.Dirs[0].ID == ds.Metadata().ID() {
		return nil
	}
	isReplica := func(p storage.FoundPartition) bool { return p.ID.Topic != wire.MetadataTopic }
	if slices.ContainsFunc(ds.open, func(d *storage.Dir) bool { return slices.ContainsFunc(d.Partitions(), isReplica) }) {
		return nil
	}
	var paths, ids []string
	for _, d := range registered.Dirs {
		if d.Path == "" || slices.Contains(ds.config.Dirs, d.Path) || slices.Contains(ds.config.LostDirs, d.ID) {
			continue
		}
		if id, err := storage.DirID(ds.env.FS, d.Path); err == nil && id == d.ID {
			paths, ids = append(paths, d.Path), append(ids, id.String())
		}
	}
	if len(paths) == 0 {
		return nil
	}
	return fmt.Errorf("%s: %w: it is empty, and this node's data is still in %s. Correct data-dir; to give that data up, set lost-dirs = %s",
		ds.Metadata().Path(), storage.ErrIdentity, strings.Join(paths, ", "), strings.Join(ids, ","))
}
